"""Searches many partitions at once, in ranges that grow until the search succeeds."""

from collections.abc import Callable, Mapping

from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.produce.open_transactions import LogEnd, RecordFilter, WrittenRecord
from bridge.relay.shard.ports import PartitionTails

__all__ = ["PartitionScanner"]

_FIRST_REACH = 4
"""Offsets to read first: in a partition with one producer, only markers precede the record."""

_MAX_REACH = 65_536
_GROWTH = 16


class PartitionScanner:
    """Holds only the records that a search selects, however many others it passes.

    Attributes:
        ends: the offsets of the partitions, which limit all searches.
        on_progress: called between two reads of a search; it may raise to end the search.
    """

    def __init__(self, tails: PartitionTails) -> None:
        self._tails = tails
        self.ends: dict[PartitionId, LogEnd] = {}
        self.on_progress: Callable[[], None] = lambda: None

    def first(
        self, starts: Mapping[PartitionId, int], keep: RecordFilter
    ) -> dict[PartitionId, WrittenRecord]:
        """Return the first selected record from each offset on, visible or not, if there is one."""
        found = self.following(starts, keep, dict.fromkeys(starts, 1))
        return {tp: records[0] for tp, records in found.items() if records}

    def following(
        self,
        starts: Mapping[PartitionId, int],
        keep: RecordFilter,
        counts: Mapping[PartitionId, int] | None = None,
        *,
        only_invisible: bool = False,
    ) -> dict[PartitionId, list[WrittenRecord]]:
        """Return the selected records from each offset on.

        Args:
            counts: the most records to return for each partition; None for all.
            only_invisible: leave out those that ``read_committed`` consumers receive.
        """
        found: dict[PartitionId, list[WrittenRecord]] = {tp: [] for tp in starts}
        left = {tp: max(start, self.ends[tp].begin) for tp, start in starts.items()}
        reach = _FIRST_REACH
        while spans := {
            tp: (start, min(self.ends[tp].end, start + reach + (counts[tp] if counts else reach)))
            for tp, start in left.items()
            if start < self.ends[tp].end and (counts is None or len(found[tp]) < counts[tp])
        }:
            if reach > _FIRST_REACH:
                self.on_progress()
            read = self._tails.read(spans, committed=False, keep=keep)
            read = self.invisible(read) if only_invisible else read
            for tp, records in read.items():
                found[tp] += records
            left = {tp: end for tp, (_, end) in spans.items()}
            reach = min(_MAX_REACH, reach * _GROWTH)
        return found if counts is None else {tp: found[tp][: counts[tp]] for tp in found}

    def last(
        self, ends: Mapping[PartitionId, int], keep: RecordFilter, *, committed: bool
    ) -> dict[PartitionId, WrittenRecord]:
        """Return the last selected record before each offset, if there is one."""
        found: dict[PartitionId, WrittenRecord] = {}
        left, reach = dict(ends), _FIRST_REACH
        while spans := {
            tp: (max(self.ends[tp].begin, end - reach), end)
            for tp, end in left.items()
            if end > self.ends[tp].begin and tp not in found
        }:
            if reach > _FIRST_REACH:
                self.on_progress()
            read = self._tails.read(spans, committed=committed, keep=keep)
            found |= {tp: records[-1] for tp, records in read.items() if records}
            left = {tp: start for tp, (start, _) in spans.items()}
            reach = min(_MAX_REACH, reach * _GROWTH)
        return found

    def invisible(
        self, records: Mapping[PartitionId, list[WrittenRecord]]
    ) -> dict[PartitionId, list[WrittenRecord]]:
        """Return the records that are aborted, or at or after the last stable offset."""
        spans = {
            tp: (some[0].offset, min(some[-1].offset + 1, self.ends[tp].stable))
            for tp, some in records.items()
            if some and some[0].offset < self.ends[tp].stable
        }
        hidden = {(*tp, written.offset) for tp, some in records.items() for written in some}

        def is_asked(written: WrittenRecord) -> bool:
            return (written.record.topic, written.record.partition, written.offset) in hidden

        read = self._tails.read(spans, committed=True, keep=is_asked)
        hidden -= {(*tp, written.offset) for tp, some in read.items() for written in some}
        return {tp: list(filter(is_asked, some)) for tp, some in records.items()}
