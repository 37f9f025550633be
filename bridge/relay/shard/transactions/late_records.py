"""Keeps a late event out of a compacted topic that has a later event of its key.

Compaction keeps a key's last record, which would then be the older state. The header
``bridge_late`` alone does not decide: the entity's later events may have gone to other topics.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence

from bridge.core.relay.batching import BatchStep, EncodedRow, single_rows
from bridge.errors import UnavailableError
from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.produce.open_transactions import LogEnd, WrittenRecord
from bridge.logs import get_logger
from bridge.records.headers import LATE_HEADER
from bridge.records.outbound import OutboundRecord, with_records
from bridge.records.transactions import sequence_of
from bridge.relay.shard.ports import PartitionTails
from bridge.relay.shard.runtime import Runtime
from bridge.relay.shard.transactions.scans import PartitionScanner
from bridge.relay.shard.transactions.scope import ShardScope
from bridge.relay.shard.transactions.writer import TransactionWriter

__all__ = ["LateRecordFilter"]

_log = get_logger("bridge.relay")

_VISIBLE_MS = 5_000.0
_VISIBLE_PAUSE_MS = 20.0

_Steps = Sequence[BatchStep[OutboundRecord]]
_Numbers = dict[tuple[str, int, bytes], int]
"""The sequence number of the last record, by topic, partition and key."""


class LateRecordFilter:
    """Asks the topics, so it needs no state and costs nothing while no event is late.

    Attributes:
        lost: see `Accumulator.load`. An event that the journal has lost supersedes nothing.
    """

    def __init__(
        self,
        tails: PartitionTails,
        scanner: PartitionScanner,
        writer: TransactionWriter,
        scope: ShardScope,
        runtime: Runtime,
    ) -> None:
        self._tails = tails
        self._scanner = scanner
        self._writer = writer
        self._scope = scope
        self._runtime = runtime
        self.lost: Mapping[str, int] = {}

    def without_superseded(self, steps: _Steps) -> _Steps:
        """Return the steps of the next transaction without the records that must not be sent.

        Raises:
            BridgeError: a partition cannot be read up to the shard's last record.
        """
        if not self._scope.compacted:
            return steps
        late_keys = self._late_keys(steps)
        if not late_keys:
            return steps
        last: _Numbers = {}
        for tp, keys in late_keys.items():
            last |= self._last_numbers(tp, keys)
        return [self._filtered(step, last) for step in steps]

    def _late_keys(self, steps: _Steps) -> Mapping[PartitionId, set[bytes]]:
        """Return the keys of the late records for each partition of a compacted topic."""
        keys = defaultdict[PartitionId, set[bytes]](set)
        for step in steps:
            if not isinstance(step.row, EncodedRow):  # a block has no late record
                continue
            for record in filter(self._may_be_superseded, step.row.records):
                keys[record.topic, record.partition].add(record.key)
        return keys

    def _may_be_superseded(self, record: OutboundRecord) -> bool:
        return LATE_HEADER in record.headers and self._scope.is_compacted(record.topic)

    def _filtered(
        self, step: BatchStep[OutboundRecord], last: _Numbers
    ) -> BatchStep[OutboundRecord]:
        """Filter a step, and add its records to `last`."""
        for row in single_rows([] if step.row is None else [step.row]):
            pid, number = row.persistence_id, row.sequence_nr
            limit, kept = max(number, self.lost.get(pid, 0)), []
            for record in row.records:
                key = record.topic, record.partition, record.key
                if self._may_be_superseded(record) and last.get(key, 0) > limit:
                    _log.info("event_superseded", topic=record.topic, entity=pid, number=number)
                else:
                    last[key] = number
                    kept.append(record)
            if len(kept) < len(row.records):
                return step._replace(row=with_records(row, tuple(kept)))
        return step

    def _last_numbers(self, tp: PartitionId, keys: set[bytes]) -> _Numbers:
        """Read a partition backwards, until each of the keys has had a record."""
        found: dict[bytes, tuple[int, int]] = {}

        def completes(written: WrittenRecord) -> bool:
            offset, record = written
            if record.key not in keys or not self._scope.may_be_own(record):
                return False
            entry = offset, sequence_of(record)
            found[record.key] = max(entry, found.get(record.key, entry))
            return len(found) == len(keys)

        end = self._scanner.ends[tp] = self._visible_end(tp)
        self._scanner.last({tp: end.stable}, completes, committed=True)
        return {(*tp, key): number for key, (_, number) in found.items()}

    def _visible_end(self, tp: PartitionId) -> LogEnd:
        """Wait for the markers of the shard's earlier transactions."""
        written = self._writer.tracker.next_offset(tp)
        deadline_ms = self._runtime.clock_ms() + _VISIBLE_MS
        while (end := self._tails.ends([tp]).get(tp)) is None or end.stable < written:
            if self._runtime.clock_ms() >= deadline_ms:
                raise UnavailableError(
                    f"Kafka: an open transaction hides the end of {tp[0]}[{tp[1]}], which decides "
                    "whether a late event may be published there",
                    "nothing is lost; the shard continues when that transaction has ended",
                    code="kafka-open-transaction",
                )
            self._runtime.pause(_VISIBLE_PAUSE_MS)
        return end
