"""Finds the records that a shard has committed, and that consumers do not receive.

Nothing here writes, and the result is the same before and after hanging transactions are aborted.
"""

from collections.abc import Mapping
from functools import cached_property

from bridge.core.plurals import count_of
from bridge.core.relay.manifest import Manifest, ManifestEntry
from bridge.core.relay.missing_markers import (
    InvisibleRecord,
    TransactionId,
    committed_but_invisible,
)
from bridge.kafka.client.errors import outage
from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.produce.open_transactions import WrittenRecord
from bridge.records.manifest_codec import manifest_of
from bridge.records.outbound import OutboundRecord
from bridge.records.transactions import fingerprint, identity, source_of, transaction_of
from bridge.relay.shard.transactions.scans import PartitionScanner
from bridge.relay.shard.transactions.scope import ShardScope
from bridge.relay.shard.transactions.written_cursors import WrittenCursor

__all__ = ["LostRecordFinder", "LostRecords"]

LostRecords = dict[PartitionId, list[OutboundRecord]]


class LostRecordFinder:
    """Identifies records by the manifests of cursors; it serves one attempt to recover.

    Args:
        aborted_from: the offsets of the hanging transactions that this process has aborted.

    Attributes:
        absent: the entries whose records are not in their partition, as far as it was read.
        unidentified: why committed records cannot be identified, by partition.
    """

    def __init__(
        self, scanner: PartitionScanner, scope: ShardScope, aborted_from: Mapping[PartitionId, int]
    ) -> None:
        self._scanner = scanner
        self._scope = scope
        self._without_manifest = _TailSearch(scanner, scope, aborted_from)
        self.absent: dict[PartitionId, ManifestEntry] = {}
        self.unidentified: dict[PartitionId, str] = {}

    def is_visible(self, written: WrittenCursor) -> bool:
        """Return whether consumers receive any record of a cursor's transaction."""
        if written.manifest is None:
            return written.transaction in self._without_manifest.visible_transactions()
        entries = written.manifest.items()
        starts = self._starts({tp: e for tp, e in entries if e.transaction == written.transaction})
        return len(self._invisible(starts)) < len(starts)

    def lost(self, written: WrittenCursor) -> LostRecords:
        """Return the invisible records that a committed cursor covers, in order."""
        if written.manifest is None:
            return self._without_manifest.lost(written.transaction, self.unidentified)
        lost: LostRecords = {}
        entries = written.manifest
        starts = self._invisible(self._starts(entries))
        while starts:
            for tp, records in self._records(entries, starts).items():
                lost[tp] = records + lost.get(tp, [])
            # A marker decides all earlier transactions too, so a visible one ends the search.
            starts = self._invisible(self._previous_starts(entries, starts))
            entries = self._entries_of(starts)
            starts = {tp: starts[tp] for tp in entries}
        return {tp: records for tp, records in lost.items() if tp not in self.unidentified}

    def _starts(self, entries: Manifest) -> dict[PartitionId, WrittenRecord]:
        """Return the first record of each entry; a copy of it can only come later."""
        offsets = {tp: entry.offset for tp, entry in entries.items() if tp in self._scanner.ends}
        found = self._scanner.first(
            offsets, lambda written: _begins(entries[_place(written)], written.record)
        )
        compacted = {tp: at for tp, at in offsets.items() if tp not in found and self._compacts(tp)}
        found |= self._visible_ends(entries, compacted)
        self.absent |= {tp: entry for tp, entry in entries.items() if tp not in found}
        return found

    def _compacts(self, tp: PartitionId) -> bool:
        return self._scope.is_compacted(tp[0]) and not self._scope.is_internal(tp[0])

    def _visible_ends(
        self, entries: Manifest, offsets: Mapping[PartitionId, int]
    ) -> dict[PartitionId, WrittenRecord]:
        """Return the entries' last records that are visible, in place of compacted first ones."""

        def ends(written: WrittenRecord) -> bool:
            return fingerprint(written.record) == entries[_place(written)].contents.last

        found = self._scanner.first(offsets, ends)
        invisible = self._invisible(found) if found else {}
        return {tp: written for tp, written in found.items() if tp not in invisible}

    def _invisible(
        self, records: Mapping[PartitionId, WrittenRecord]
    ) -> dict[PartitionId, WrittenRecord]:
        found = self._scanner.invisible({tp: [written] for tp, written in records.items()})
        invisible = {tp: some[0] for tp, some in found.items() if some}
        # A record also looks invisible if the cleaner has removed it between the two reads.
        offsets = {tp: written.offset for tp, written in invisible.items() if self._compacts(tp)}
        if offsets != {
            tp: written.offset for tp, written in self._scanner.first(offsets, bool).items()
        }:
            raise outage("a partition was compacted while it was read", "no action is needed")
        return invisible

    def _records(
        self, entries: Manifest, starts: Mapping[PartitionId, WrittenRecord]
    ) -> LostRecords:
        """Return the records of invisible transactions.

        The candidates include all of them. So if the right number of candidates leads to the
        transaction's last record, none of those is another producer's.
        """
        sources = {tp: source_of(start.record) for tp, start in starts.items()}

        def is_candidate(written: WrittenRecord) -> bool:
            is_own = self._scope.may_be_own(written.record, sources[_place(written)])
            return is_own and transaction_of(written.record.headers) is None

        others = self._scanner.following(
            {tp: start.offset + 1 for tp, start in starts.items()},
            is_candidate,
            {tp: entries[tp].contents.records - 1 for tp in starts},
            only_invisible=True,
        )
        found = {
            tp: [written.record for written in (start, *others[tp])] for tp, start in starts.items()
        }
        for tp, records in found.items():
            count, _, last = entries[tp].contents
            if len(records) < count or fingerprint(records[-1]) != last:
                counted = count_of(count, "record")
                self.unidentified[tp] = (
                    f"the run of {counted} from offset {starts[tp].offset} on is incomplete, or "
                    "mixed with another producer's records that have the same ce_source"
                )
        return found

    def _previous_starts(
        self, entries: Manifest, starts: Mapping[PartitionId, WrittenRecord]
    ) -> dict[PartitionId, WrittenRecord]:
        """Return the first records of the transactions before these, unless they are deleted."""
        offsets = {tp: at for tp in starts if (at := entries[tp].previous) is not None}
        found = self._scanner.first(offsets, bool)
        return {tp: written for tp, written in found.items() if written.offset == offsets[tp]}

    def _entries_of(self, starts: Mapping[PartitionId, WrittenRecord]) -> Manifest:
        """Return the entries of the transactions that begin at these records."""
        entries = {}
        for tp, start in starts.items():
            if entry := self._search_cursors(tp, start):
                entries[tp] = entry
            else:
                self.unidentified[tp] = (
                    f"the cursor that lists the records from offset {start.offset} on is deleted"
                )
        return entries

    def _search_cursors(self, tp: PartitionId, start: WrittenRecord) -> ManifestEntry | None:
        def entry_in(cursor: WrittenRecord) -> ManifestEntry | None:
            headers = cursor.record.headers
            id_ = transaction_of(headers)
            entry = ((id_ and manifest_of(headers, id_.producer)) or {}).get(tp)
            is_wanted = entry and entry.offset <= start.offset and _begins(entry, start.record)
            return entry if is_wanted else None

        at = self._scope.cursor_partition
        end = {at: self._scanner.ends[at].end}
        found = self._scanner.last(
            end, lambda written: entry_in(written) is not None, committed=False
        )
        return entry_in(found[at]) if found else None


class _TailSearch:
    """For cursors without a manifest: searches each partition backwards for the shard's records."""

    def __init__(
        self, scanner: PartitionScanner, scope: ShardScope, aborted_from: Mapping[PartitionId, int]
    ) -> None:
        self._scanner = scanner
        self._scope = scope
        self._aborted_from = aborted_from

    def visible_transactions(self) -> set[TransactionId | None]:
        """Return the last transaction with visible records in each partition."""
        return {transaction_of(written.record.headers) for written in self._last_visible.values()}

    def lost(self, last: TransactionId, unidentified: dict[PartitionId, str]) -> LostRecords:
        """Return the invisible records of `last` and of its producer's earlier transactions."""

        def is_committed(record: OutboundRecord) -> bool:
            return (id_ := transaction_of(record.headers)) is not None and last.implies(id_)

        seen, lost = self._last_visible, LostRecords()
        tails = self._scanner.following(
            {tp: seen[tp].offset + 1 if tp in seen else 0 for tp in self._ends},
            lambda written: self._scope.may_be_own(written.record) or is_committed(written.record),
            only_invisible=True,
        )
        for tp, tail in tails.items():
            records = [InvisibleRecord(transaction_of(r.headers), r) for _, r in tail]
            if other := [offset for offset, r in tail if not self._scope.may_be_own(r)]:
                unidentified[tp] = (
                    f"the record at offset {other[0]} has the number of one of the shard's "
                    "transactions, but another ce_source"
                )
            elif committed := committed_but_invisible(records, last):
                if (offset := self._copy_among(tp, tail, committed)) is None:
                    lost[tp] = committed
                else:
                    unidentified[tp] = (
                        f"the event at offset {offset} is there twice, so another producer may "
                        "have written some of the invisible records"
                    )
        return lost

    def _copy_among(
        self, tp: PartitionId, tail: list[WrittenRecord], committed: list[OutboundRecord]
    ) -> int | None:
        """Return the offset of an event that another producer may have copied and then aborted.

        The abort would have left a marker, so a tail that fills the partition's end has no copy.
        """
        end = self._scanner.ends[tp]
        is_unbroken = len(tail) == end.end - tail[0].offset
        if is_unbroken or tp in self._aborted_from or self._scope.is_internal(tp[0]):
            return None
        hanging: set[bytes] = set()
        for offset, record in tail:
            if identity(record) in hanging:
                return offset
            if offset >= end.stable:
                hanging.add(identity(record))
        wanted = set(map(identity, committed))
        visible = self._scanner.last(
            {tp: end.stable}, lambda written: identity(written.record) in wanted, committed=True
        )
        return visible[tp].offset if visible else None

    @cached_property
    def _ends(self) -> dict[PartitionId, int]:
        """Where visible records end; after an aborted transaction, only copies of them follow."""
        return {
            tp: min(end.stable, self._aborted_from.get(tp, end.stable))
            for tp, end in self._scanner.ends.items()
            if tp != self._scope.cursor_partition
        }

    @cached_property
    def _last_visible(self) -> dict[PartitionId, WrittenRecord]:
        def begins(written: WrittenRecord) -> bool:
            record = written.record
            return transaction_of(record.headers) is not None and self._scope.may_be_own(record)

        return self._scanner.last(self._ends, begins, committed=True)


def _begins(entry: ManifestEntry, record: OutboundRecord) -> bool:
    is_first = transaction_of(record.headers) == entry.transaction
    return is_first and fingerprint(record) == entry.contents.first


def _place(written: WrittenRecord) -> PartitionId:
    return written.record.topic, written.record.partition
