"""Reads ranges of offsets from partitions, with a consumer that joins no group."""

import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple, Self, cast

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, TopicPartition

from bridge.errors import BridgeError
from bridge.kafka.client.admin_calls import POLL_S, BrokerWait
from bridge.kafka.client.lifecycle import create_client
from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.client.throttling import Throttling

__all__ = ["NO_END", "LogRecord", "OffsetRanges", "RangeReader", "SilenceLimit", "headers_of"]

type OffsetRanges = Mapping[PartitionId, tuple[int, int]]
"""The offsets [start, end) of each partition."""

NO_END: Final = sys.maxsize
"""An end that no partition reaches."""

_BULK_RECORDS = 256
_BULK_MEMORY = {"queued.max.messages.kbytes": 8_192, "fetch.max.bytes": 8_388_608}

_TRANSIENT = {
    # The client retries these; the `SilenceLimit` bounds the wait.
    KafkaError._ALL_BROKERS_DOWN,
    KafkaError._TRANSPORT,
    KafkaError._RESOLVE,
    KafkaError._TIMED_OUT,
}


class LogRecord(NamedTuple):
    """A record of a partition.

    Attributes:
        timestamp_ms: None if the record has no time.
        value: None for a tombstone.
        headers: the last value of each name.
    """

    topic: str
    partition: int
    offset: int
    timestamp_ms: int | None
    key: bytes | None
    value: bytes | None
    headers: Mapping[str, bytes]


class SilenceLimit(NamedTuple):
    """How long a read may go without progress. A quota's pauses do not count.

    Attributes:
        error: builds the error from an unfinished partition, the offset reached in it, and its end.
    """

    seconds: float
    error: Callable[[PartitionId, int, int], BridgeError]


class RangeReader:
    """A context manager that reads ranges of offsets, in order within each partition.

    A partition is finished once the consumer has reached the end of its range. A ``read_committed``
    consumer gets partition EOF at the last stable offset, so an earlier EOF means that an open
    transaction hides the rest, and the read waits for that transaction to end.

    Args:
        limit: None waits for ever.
        committed_only: False also reads the records of open and aborted transactions.
        stop_at_eof: finish a partition at its first EOF, without waiting for open transactions.
        bulk: for long ranges: bound the memory, take many records per call, and stop fetching
            finished partitions. It adds up to `POLL_S` to a read.
        skip_unreadable: leave out a partition that fails or stays silent, and read the others.
        properties: further properties of the consumer.

    Attributes:
        skipped: the partitions that `skip_unreadable` has left unfinished.
        reached: the next offset of each partition of the latest read.
    """

    def __init__(
        self,
        settings: KafkaSettings,
        limit: SilenceLimit | None,
        *,
        committed_only: bool = True,
        stop_at_eof: bool = False,
        bulk: bool = False,
        skip_unreadable: bool = False,
        properties: Mapping[str, Any] | None = None,
    ) -> None:
        self._settings = settings
        self._limit = limit
        self._stop_at_eof = stop_at_eof
        self._bulk = bulk
        self._skip_unreadable = skip_unreadable
        self.skipped: set[PartitionId] = set()
        self.reached: dict[PartitionId, int] = {}
        own = {**(_BULK_MEMORY if bulk else {}), **(properties or {})}
        own["throttle_cb"] = self._throttling = Throttling()
        if not committed_only:
            own["isolation.level"] = "read_uncommitted"
        self._consumer = create_client(Consumer, settings.reader() | own)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._consumer.close()

    def records(self, ranges: OffsetRanges) -> Iterator[LogRecord]:
        """Yield the records in the ranges; raises as `polls` does."""
        for messages in self.polls(ranges):
            for (topic, partition), offset, message in messages:
                kind, timestamp_ms = message.timestamp()
                time_ms, key, value = timestamp_ms if kind else None, message.key(), message.value()
                headers = {name: text or b"" for name, text in headers_of(message)}
                yield LogRecord(topic, partition, offset, time_ms, key, value, headers)

    def polls(self, ranges: OffsetRanges) -> Iterator[list[tuple[PartitionId, int, Message]]]:
        """Yield, for each poll, the partition, offset and message of its records in the ranges.

        Raises:
            KafkaException: a permanent error, or a transient one that has outlasted the limit.
            BridgeError: the limit has passed, or the brokers refuse the connection.
        """
        unread = {tp: end for tp, (start, end) in ranges.items() if start < end}
        self.reached = reached = {tp: ranges[tp][0] for tp in unread}
        self._consumer.assign([TopicPartition(*tp, start) for tp, start in reached.items()])
        wait = BrokerWait(self._limit.seconds if self._limit else 0, self._settings)
        transient: KafkaError | None = None
        while unread:
            found, unfinished = [], len(unread)
            for message in self._poll():
                error = message.error()
                tp: PartitionId = (message.topic(), message.partition())  # type: ignore[assignment]
                if error is not None and error.code() != KafkaError._PARTITION_EOF:
                    if error.code() in _TRANSIENT:
                        transient = error
                    else:
                        self._skip_or_raise_failed(tp, error, unread)
                    continue
                transient = None
                if (end := unread.get(tp)) is None:
                    continue
                offset: int = message.offset()  # type: ignore[assignment]
                at_eof = error is not None
                if not at_eof and offset < end:
                    found.append((tp, offset, message))
                # EOF has the offset of the next record. It passes markers and aborted records.
                reached[tp] = min(end, offset if at_eof else offset + 1)
                if reached[tp] >= end or (at_eof and self._stop_at_eof):
                    del unread[tp]
                    if self._bulk:
                        self._consumer.incremental_unassign([TopicPartition(*tp)])
            yield found
            wait.excused_until_s = self._throttling.until_s
            if found or len(unread) < unfinished:
                wait.restart()
            elif self._limit is not None and wait.is_over():
                if transient is not None:  # an outage must not look like an open transaction
                    raise KafkaException(transient)
                self._skip_or_raise_silent(self._limit, unread, reached)

    def _skip_or_raise_silent(
        self,
        limit: SilenceLimit,
        unread: dict[PartitionId, int],
        reached: Mapping[PartitionId, int],
    ) -> None:
        """Handle the partitions that are unfinished when the limit has passed."""
        if not self._skip_unreadable:
            tp, end = next(iter(unread.items()))
            raise limit.error(tp, reached[tp], end)
        self.skipped.update(unread)
        unread.clear()

    def _skip_or_raise_failed(
        self, tp: PartitionId, error: KafkaError, unread: dict[PartitionId, int]
    ) -> None:
        """Handle a permanent error. One that names no topic concerns the whole client."""
        if not self._skip_unreadable or not tp[0]:
            raise KafkaException(error)
        if unread.pop(tp, None) is not None:
            self.skipped.add(tp)

    def _poll(self) -> Sequence[Message]:
        if self._bulk:
            return self._consumer.consume(_BULK_RECORDS, timeout=POLL_S)
        message = self._consumer.poll(POLL_S)
        return () if message is None else (message,)


def headers_of(message: Message) -> Sequence[tuple[str, bytes | None]]:
    """Return the headers of a fetched message, in their order."""
    return cast("Sequence[tuple[str, bytes | None]]", message.headers() or ())
