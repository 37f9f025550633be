"""Records a consumer's arrival times, to measure the longest delivery gap after a fault."""

import json
import threading
import time
from bisect import bisect_left
from collections.abc import Callable, Collection, Mapping
from itertools import pairwise
from operator import ge
from types import TracebackType
from typing import Self

from confluent_kafka import Consumer, KafkaError, KafkaException, Message

from tests.chaos.other_service import is_foreign
from tests.hostile.events import EventId
from tests.waiting import wait_until

__all__ = ["Deliveries"]

_POLL_S = 0.1
_PAGE = 1000


class Deliveries:
    """A background `read_committed` consumer of the events in one topic; a context manager.

    Attributes:
        errors: consumer errors that an application would see.
    """

    def __init__(self, bootstrap_servers: str, topic: str, partitions: int) -> None:
        self._settings = {
            "bootstrap.servers": bootstrap_servers,
            "group.id": f"{topic}-deliveries",
            "isolation.level": "read_committed",
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
            "topic.metadata.refresh.interval.ms": 500,
            "log_level": 0,
        }
        self._topic = topic
        self._stopped = threading.Event()
        self._first_s: dict[EventId, float] = {}
        self._times_s: list[list[float]] = [[] for _ in range(partitions)]
        self.errors: list[str] = []
        self._failed: BaseException | None = None
        self._thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._stopped.set()
        self._thread.join(30)

    @property
    def arrivals_s(self) -> Mapping[EventId, float]:
        """When each event arrived for the first time."""
        return self._first_s

    def wait_for_more(
        self, number: int, timeout_s: float, meanwhile: Callable[[], None] = lambda: None
    ) -> None:
        """Wait for more arrivals in each partition, calling `meanwhile` repeatedly."""
        enough = [count + number for count in self._counts()]

        def arrived() -> bool:
            meanwhile()
            return all(map(ge, self._counts(), enough, strict=True))

        wait_until(arrived, timeout_s, f"{number} more deliveries in each partition")

    def wait_for(self, events: Collection[EventId], timeout_s: float) -> None:
        """Wait until all these events have arrived."""
        wait_until(
            lambda: sum(self._counts()) >= len(events) and self._first_s.keys() >= set(events),
            timeout_s,
            f"all of {len(events)} events arrive",
        )

    def longest_gap_s(self, since_s: float, until_s: float) -> float:
        """The longest time without an arrival in any of the partitions between two moments."""
        gaps = [0.0]
        for times_s in self._times_s:
            within = times_s[bisect_left(times_s, since_s) : bisect_left(times_s, until_s)]
            gaps += [b - a for a, b in pairwise([since_s, *within, until_s])]
        return max(gaps)

    def _counts(self) -> list[int]:
        if self._failed is not None:
            raise AssertionError("the consumer failed") from self._failed
        return [len(times_s) for times_s in self._times_s]

    def _run(self) -> None:
        consumer = Consumer(self._settings)
        try:
            consumer.subscribe([self._topic])
            while not self._stopped.is_set():
                messages = consumer.consume(_PAGE, timeout=_POLL_S)
                self._take(messages, time.monotonic())
        except BaseException as error:  # noqa: BLE001 - raised again where deliveries are counted
            self._failed = error
        finally:
            consumer.close()

    def _take(self, messages: list[Message], now_s: float) -> None:
        for message in messages:
            error = message.error()
            if error is None:
                if is_foreign(message.value()):
                    continue
                self._first_s.setdefault(EventId(*json.loads(message.value() or b"")["id"]), now_s)
                self._times_s[message.partition() or 0].append(now_s)
            elif error.code() not in _NOT_THERE_YET:
                self.errors.append(str(error))
                if not error.retriable() and error.fatal():
                    raise KafkaException(error)


_NOT_THERE_YET = {KafkaError.UNKNOWN_TOPIC_OR_PART, KafkaError._UNKNOWN_TOPIC}
