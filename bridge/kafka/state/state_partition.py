"""Reads one partition of a state topic up to its high watermark."""

from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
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
    """Reads a partition's committed records; calls raise KafkaException unless noted otherwise.

    Args:
        wait_s: how long to wait for another producer's open transaction.
        committed_only: False also reads the records of open and aborted transactions.

    Attributes:
        display_name: ``topic[partition]``, for messages.
    """

    def __init__(
        self,
        settings: KafkaSettings,
        topic: str,
        partition: int,
        wait_s: float = 30.0,
        *,
        committed_only: bool = True,
    ) -> None:
        self.committed_only = committed_only
        self._settings = settings
        self._tp = (topic, partition)
        self.display_name = f"{topic}[{partition}]"
        self._wait_s = wait_s
        self._offsets = KafkaOffsets(settings)

    def span(self, *, stable: bool = False) -> tuple[int, int]:
        """Return log start offset and high watermark, which an open transaction cannot hide.

        Args:
            stable: return the last stable offset instead of the high watermark.
        """
        results = self._offsets.of(
            [self._tp], OffsetKind.BEGIN, OffsetKind.STABLE if stable else OffsetKind.END
        )
        begin, end = results[self._tp]
        return begin.offset, end.offset

    def checked_end(self, offset: int, *, stable: bool) -> int:
        """Return the end as `span` does, and check that no record from `offset` on was deleted.

        Raises:
            OperatorError: records were deleted. Compaction alone never moves the log start offset.
        """
        begin, end = self.span(stable=stable)
        if begin > offset:
            raise OperatorError(
                f"{self.display_name} begins at offset {begin}: records of the relay were "
                "deleted, and events would be published twice or never",
                "restore the topic, with cleanup.policy=compact alone; or start over",
                code="state-lost",
            )
        return end

    @contextmanager
    def reader(self) -> Iterator[Callable[[int, int], Iterator[LogRecord]]]:
        """Provide a function that yields the committed records in [start, end).

        That function raises UnavailableError if a transaction stays open for too long.
        """
        isolation = {} if self.committed_only else {"isolation.level": "read_uncommitted"}
        with closing(create_client(Consumer, self._settings.reader() | isolation)) as consumer:
            yield lambda start, end: self._committed(consumer, start, end)

    def _committed(self, consumer: Consumer, start: int, end: int) -> Iterator[LogRecord]:
        consumer.assign([TopicPartition(*self._tp, start)])
        wait = BrokerWait(self._wait_s, self._settings)
        reached = start
        while reached < end:
            message = consumer.poll(POLL_S)
            if message is not None:
                error = message.error()
                # Partition EOF before `end` only marks the last stable offset.
                reached = _next_offset(message.offset(), error)
                if error is None and reached <= end:
                    value, key = message.value(), message.key()
                    yield LogRecord(reached - 1, message.timestamp()[1], key, value)
                    wait.restart()  # the limit is for silence, not for a long log
            if reached < end and wait.is_over():
                raise self._hidden(reached, end)

    def _hidden(self, reached: int, end: int) -> UnavailableError:
        return UnavailableError(
            f"{self.display_name}: committed records end at offset {reached}, the partition at "
            f"{end}: an open transaction of another producer hides the rest",
            "`kafka-transactions.sh find-hanging` names it; it ends by its time-out or an abort",
            code="kafka-open-transaction",
        )


def _next_offset(offset: int | None, error: KafkaError | None) -> int:
    if error is not None and error.code() != KafkaError._PARTITION_EOF:
        raise KafkaException(error)
    if offset is None:
        raise RuntimeError("a fetched message without an offset")
    return offset if error is not None else offset + 1
