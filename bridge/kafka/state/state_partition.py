"""One partition of an internal topic, read up to its true end."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import NamedTuple

from confluent_kafka import Consumer, KafkaError, KafkaException, TopicPartition

from bridge.errors import OperatorError, UnavailableError
from bridge.kafka.client.admin_calls import POLL_S, BrokerWait
from bridge.kafka.client.lifecycle import create_client
from bridge.kafka.client.offsets import KafkaOffsets, OffsetKind
from bridge.kafka.client.settings import KafkaSettings

__all__ = ["LogRecord", "StatePartition"]


class LogRecord(NamedTuple):
    """A committed record; `value` is None for a tombstone."""

    offset: int
    timestamp_ms: int
    key: bytes | None
    value: bytes | None


class StatePartition:
    """Committed records of a partition; calls raise KafkaException unless said otherwise.

    Args:
        wait_s: how long to wait for a foreign open transaction at the partition's end.

    Attributes:
        shown: the partition as errors name it.
    """

    def __init__(
        self, settings: KafkaSettings, topic: str, partition: int, wait_s: float = 30.0
    ) -> None:
        self._settings = settings
        self._place = (topic, partition)
        self.shown = f"{topic}[{partition}]"
        self._wait_s = wait_s
        self._offsets = KafkaOffsets(settings)

    def span(self, *, stable: bool = False) -> tuple[int, int]:
        """Begin and true end: an open transaction must not hide that records exist.

        Args:
            stable: end where the first open transaction begins instead.
        """
        told = self._offsets.of(
            [self._place], OffsetKind.BEGIN, OffsetKind.STABLE if stable else OffsetKind.END
        )
        begin, end = told[self._place]
        return begin.offset, end.offset

    def end_behind(self, offset: int, *, stable: bool) -> int:
        """The end as of `span`, for a reader that needs the last record of every key from here on.

        Raises:
            OperatorError: some were deleted. Compaction alone never moves a partition's begin.
        """
        begin, end = self.span(stable=stable)
        if begin > offset:
            raise OperatorError(
                f"{self.shown} begins at offset {begin}: records of the relay were deleted, and "
                "events would be published twice or never",
                "restore the topic, with cleanup.policy=compact alone; or begin anew",
                code="state-lost",
            )
        return end

    @contextmanager
    def reader(self) -> Iterator[Callable[[int, int], Iterator[LogRecord]]]:
        """A function that gives the committed records of [start, end).

        It raises UnavailableError when an open transaction hides the end for too long.
        """
        consumer = create_client(Consumer, self._settings.reader())
        try:
            yield lambda start, end: self._committed(consumer, start, end)
        finally:
            consumer.close()

    def _committed(self, consumer: Consumer, start: int, end: int) -> Iterator[LogRecord]:
        consumer.assign([TopicPartition(*self._place, start)])
        wait = BrokerWait(self._wait_s, self._settings)
        reached = start
        while reached < end:
            message = consumer.poll(POLL_S)
            if message is not None:
                error = message.error()
                # An end of partition before the true end is only the last stable offset.
                reached = _next_offset(message.offset(), error)
                if error is None and reached <= end:
                    value, key = message.value(), message.key()
                    yield LogRecord(reached - 1, message.timestamp()[1], key, value)
                    wait.restart()  # a long log is no hidden one
            if reached < end and wait.is_over():
                raise self._hidden(reached, end)

    def _hidden(self, reached: int, end: int) -> UnavailableError:
        return UnavailableError(
            f"{self.shown}: committed records end at offset {reached}, the partition at {end}: "
            "an open transaction of another producer hides the rest",
            "`kafka-transactions.sh find-hanging` names it; it ends by its time-out or an abort",
            code="kafka-open-transaction",
        )


def _next_offset(offset: int | None, error: KafkaError | None) -> int:
    if error is not None and error.code() != KafkaError._PARTITION_EOF:
        raise KafkaException(error)
    if offset is None:
        raise RuntimeError("a fetched message without an offset")
    return offset if error is not None else offset + 1
