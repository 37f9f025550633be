"""Reads one partition of a state topic up to its high watermark."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial

from confluent_kafka import KafkaException

from bridge.errors import OperatorError, UnavailableError
from bridge.kafka.client.kept import KEPT_LIMIT_S, ClientSlot, kept_clients
from bridge.kafka.client.offsets import KafkaOffsets, OffsetKind, PartitionId
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.consume.ranges import LogRecord, RangeReader, SilenceLimit

__all__ = ["StatePartition"]


class _KeptReader(RangeReader):
    """A reader that fetches nothing between its reads."""

    def read(
        self, tp: PartitionId, start: int, end: int, limit: SilenceLimit
    ) -> Iterator[LogRecord]:
        """Yield the records in [start, end); raises as `polls` does."""
        self._limit = limit
        try:
            yield from self.records({tp: (start, end)})
        finally:
            self._limit = None  # it refers to the caller, which refers to this reader
        self._consumer.assign([])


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
        self._kept = kept_clients(settings)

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
                "restore the topic, with cleanup.policy=compact alone; or delete the journal's "
                "topics, including the internal ones, and publish it again",
                code="state-lost",
            )
        return end

    @contextmanager
    def reader(self) -> Iterator[Callable[[int, int], Iterator[LogRecord]]]:
        """Provide a function that yields the committed records in [start, end).

        That function raises UnavailableError if a transaction stays open for too long.
        """
        with self._kept.slot((self._tp[0], self.committed_only)).taken() as slot:
            yield partial(self._records, slot)

    def _records(self, slot: ClientSlot, start: int, end: int) -> Iterator[LogRecord]:
        """Read with the kept consumer, and with a new one from where that has failed."""
        if start >= end:
            return
        if slot.client is not None:
            with suppress(KafkaException, UnavailableError):
                for record in self._read(slot, start, end, min(self._wait_s, KEPT_LIMIT_S)):
                    yield record
                    start = record.offset + 1
                return
        yield from self._read(slot, start, end, self._wait_s)

    def _read(self, slot: ClientSlot, start: int, end: int, wait_s: float) -> Iterator[LogRecord]:
        """Leave the consumer in the slot only if it has read to the end."""
        reader, slot.client = slot.client, None
        if reader is None:
            reader = _KeptReader(self._settings, None, committed_only=self.committed_only)
        with ExitStack() as unless_finished:
            unless_finished.enter_context(reader)
            yield from reader.read(self._tp, start, end, SilenceLimit(wait_s, self._hidden))
            unless_finished.pop_all()
        slot.client = reader

    def _hidden(self, tp: PartitionId, reached: int, end: int) -> UnavailableError:
        return UnavailableError(
            f"{self.display_name}: committed records end at offset {reached}, the partition at "
            f"{end}: an open transaction of another producer hides the rest",
            "it ends by its time-out or an abort; `kafka-transactions.sh --bootstrap-server BROKER "
            f"describe-producers --topic {tp[0]} --partition {tp[1]}` shows its producer",
            code="kafka-open-transaction",
        )
