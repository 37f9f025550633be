"""Reads one partition of a state topic up to its high watermark."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from bridge.errors import OperatorError, UnavailableError
from bridge.kafka.client.offsets import KafkaOffsets, OffsetKind, PartitionId
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.consume.ranges import LogRecord, RangeReader, SilenceLimit

__all__ = ["StatePartition"]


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
        limit = SilenceLimit(self._wait_s, self._hidden)
        with RangeReader(self._settings, limit, committed_only=self.committed_only) as reader:
            yield lambda start, end: reader.records({self._tp: (start, end)})

    def _hidden(self, _tp: PartitionId, reached: int, end: int) -> UnavailableError:
        return UnavailableError(
            f"{self.display_name}: committed records end at offset {reached}, the partition at "
            f"{end}: an open transaction of another producer hides the rest",
            "`kafka-transactions.sh find-hanging` names it; it ends by its time-out or an abort",
            code="kafka-open-transaction",
        )
