"""Detects that a shard's state was read from a broker that no longer leads the partition.

A broker that is cut off from the controller keeps responding as the leader, with an old end offset.
Later commits stay unread, and an old cursor or old heads would publish events again. Such a broker
cannot acknowledge a write. So the offset of the producer's first record is the partition's true
end, and it is compared with the read before the commit.
"""

from collections.abc import Callable, Mapping

from bridge.core.relay.effects import Failed, Verdict
from bridge.errors import BridgeError, UnavailableError
from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.produce.open_transactions import WrittenRecord
from bridge.records.outbound import OutboundRecord
from bridge.records.parked_codec import is_request
from bridge.relay.shard.ports import PartitionTails

__all__ = ["StaleReadGuard"]

_MAX_GAP = 10_000
"""Most offsets between a read and the first write that are read while the transaction is open."""


class StaleReadGuard:
    """Remembers the end offset of each read until a write to the partition confirms it.

    Args:
        may_begin_own: identifies the first record of one of the shard's transactions.
    """

    def __init__(
        self, tails: PartitionTails, may_begin_own: Callable[[OutboundRecord], bool]
    ) -> None:
        self._may_begin_own = may_begin_own
        self._tails = tails
        self._ends: dict[PartitionId, int] = {}
        self._state: set[PartitionId] = set()

    def clear(self) -> None:
        """Forget all reads, because their producer is closed."""
        self._ends.clear()

    def note(self, ends: Mapping[PartitionId, int], *, state: bool) -> None:
        """Record that partitions were read up to these offsets.

        Args:
            state: they hold cursors, heads or parked entities, which commands write as well.
        """
        for tp, end in ends.items():
            self._ends[tp] = min(end, self._ends.get(tp, end))
        if state:
            self._state.update(ends)

    def is_unconfirmed(self, tp: PartitionId) -> bool:
        """Return whether the partition was read and has not been written to since."""
        return tp in self._ends

    def check(
        self, first_offsets: Mapping[PartitionId, int], *, thorough: bool = False
    ) -> Failed | None:
        """Fail a transaction if a relay's record lies between a read and its first record there.

        Args:
            first_offsets: of the transaction's records, by partition; negative if not known.
            thorough: transactions that have their marker matter too, however long the gap is.
        """
        for tp, offset in first_offsets.items():
            end = self._ends.pop(tp, offset)
            try:
                if end != offset and (offset < 0 or self._was_missed(tp, end, offset, thorough)):
                    return Failed(Verdict.NEW_PRODUCER, _stale(tp, end, offset))
            except BridgeError as e:
                return Failed(Verdict.NEW_PRODUCER, e)
        return None

    def _was_missed(self, tp: PartitionId, end: int, offset: int, thorough: bool) -> bool:
        is_state = tp in self._state
        if offset - end > _MAX_GAP:
            if is_state or thorough:
                return True
            # Other producers have written much. The commit would decide a hanging transaction, and
            # none begins before the last stable offset.
            found = self._tails.ends([tp]).get(tp)
            end = max(end, found.stable if found else end)

        def is_relays(written: WrittenRecord) -> bool:
            record = written.record
            if is_state:
                return not is_request(record.key, record.value)
            return self._may_begin_own(record)

        return bool(self._tails.read({tp: (end, offset)}, committed=False, keep=is_relays)[tp])


def _stale(tp: PartitionId, end: int, offset: int) -> UnavailableError:
    return UnavailableError(
        f"Kafka: {tp[0]}[{tp[1]}] was read up to offset {end}, but the next record got "
        f"offset {offset}: a former leader has answered; the transaction was aborted",
        "nothing is lost or duplicated; if this repeats, look for a broker that is cut off from "
        "the controller",
        code="kafka-unavailable",
    )
