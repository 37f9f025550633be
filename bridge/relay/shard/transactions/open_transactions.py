"""Waits for a shard's open transactions, and distinguishes them from those of other producers."""

from collections.abc import Iterable
from dataclasses import dataclass, field

from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.produce.open_transactions import WrittenRecord
from bridge.records.outbound import OutboundRecord
from bridge.records.transactions import source_of, transaction_of
from bridge.relay.shard.ports import PartitionTails
from bridge.relay.shard.runtime import Runtime
from bridge.relay.shard.transactions.scans import PartitionScanner
from bridge.relay.shard.transactions.scope import ShardScope

__all__ = ["OpenTransactions", "Unsettled"]

_SETTLE_MS = 1_000.0
"""How long to wait for markers before a transaction counts as hanging. The wait only saves work:
aborting a transaction that has ended has no effect.
"""

_SETTLE_PAUSE_MS = 5.0


@dataclass(slots=True)
class Unsettled:
    """The partitions in which records of the shard lie at or after the last stable offset.

    Attributes:
        hanging: the first open transaction is the shard's; its offset.
        blocked: it is another producer's, and hides the outcome of the shard's; its offset.
        truncated: the hanging transactions whose first records are deleted.
    """

    hanging: dict[PartitionId, int] = field(default_factory=dict)
    blocked: dict[PartitionId, int] = field(default_factory=dict)
    truncated: set[PartitionId] = field(default_factory=set)

    def __or__(self, other: Unsettled) -> Unsettled:
        hanging, blocked = self.hanging | other.hanging, self.blocked | other.blocked
        return Unsettled(hanging, blocked, self.truncated | other.truncated)


class OpenTransactions:
    """Errs towards taking a transaction for the shard's: its abort ends no other producer's.

    Attributes:
        producers: the numbers of the shard's last producers, whose source may have been another.
    """

    def __init__(
        self, tails: PartitionTails, scanner: PartitionScanner, scope: ShardScope, runtime: Runtime
    ) -> None:
        self._tails = tails
        self._scanner = scanner
        self._scope = scope
        self._runtime = runtime
        self.producers: set[int] = set()

    def may_begin_own(self, record: OutboundRecord) -> bool:
        """Return whether a transaction of the shard may begin at this record."""
        if (id_ := transaction_of(record.headers)) is None:
            return False
        is_named = source_of(record) in (None, self._scope.source.encode())
        return is_named or id_.producer in self.producers

    def settle(self, partitions: Iterable[PartitionId]) -> Unsettled:
        """Give the scanner the partitions' offsets, once the shard's transactions have markers.

        Other producers' transactions may stay open, unless records of the shard follow them.
        """
        ends, open_ = self._scanner.ends, dict[PartitionId, WrittenRecord | None]()
        deadline_ms = self._runtime.clock_ms() + _SETTLE_MS
        while True:
            found = self._tails.ends(partitions)
            moved = [tp for tp in found if tp not in open_ or found[tp].stable != ends[tp].stable]
            ends |= {tp: found[tp] for tp in moved}
            open_ = {tp: open_[tp] for tp in found if tp not in moved} | self._first_own(moved)
            if not open_ or self._runtime.clock_ms() >= deadline_ms:
                break
            self._runtime.pause(_SETTLE_PAUSE_MS)
            partitions = list(open_)
        result = Unsettled()
        for tp, first in open_.items():
            hangs = first is None or first.offset == ends[tp].stable
            (result.hanging if hangs else result.blocked)[tp] = ends[tp].stable
            if first is not None and transaction_of(first.record.headers) is None:
                result.truncated.add(tp)
        return result

    def _first_own(
        self, partitions: Iterable[PartitionId]
    ) -> dict[PartitionId, WrittenRecord | None]:
        """Return the shard's first record that is not stable; None where no other has any."""
        ends, scope = self._scanner.ends, self._scope
        open_ = {tp: ends[tp].stable for tp in partitions if ends[tp].stable < ends[tp].end}
        internal = dict.fromkeys(tp for tp in open_ if scope.is_internal(tp[0]))

        def is_own(written: WrittenRecord) -> bool:
            offset, record = written
            is_at_log_start = 0 < offset == ends[record.topic, record.partition].begin
            return self.may_begin_own(record) or (is_at_log_start and scope.may_be_own(record))

        shared = {tp: stable for tp, stable in open_.items() if tp not in internal}
        return {**internal, **self._scanner.first(shared, is_own)}
