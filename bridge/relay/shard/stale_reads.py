"""Detects that a shard's state was read from a broker that no longer leads the partition.

A broker that is cut off from the controller keeps responding as the leader, with an old end offset.
Later commits stay unread, and an old cursor or old heads would publish events again. Such a broker
cannot acknowledge a write. So the offset of the producer's first record is the partition's true
end, and it is compared with the read before the commit.
"""

from collections.abc import Mapping

from bridge.core.relay.effects import Failed, Verdict
from bridge.envelope.parked_codec import is_request
from bridge.envelope.records import OutboundRecord
from bridge.envelope.transactions import is_from_another_journal, transaction_of
from bridge.errors import BridgeError, UnavailableError
from bridge.kafka.client.offsets import PartitionId
from bridge.relay.shard.ports import PartitionTails

__all__ = ["StaleReadGuard"]

_MAX_GAP = 1_000
"""Most offsets to read when separating the relay's records from markers and foreign ones."""


class StaleReadGuard:
    """Remembers the end offset of each read until a write to the partition confirms it.

    Args:
        source: the journal's ``ce_source``. Relays of other journals may share its tag topics.
    """

    def __init__(self, tails: PartitionTails, source: str | None = None) -> None:
        self._source = source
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

    def check(self, first_offsets: Mapping[PartitionId, int]) -> Failed | None:
        """Fail a transaction if a relay's record lies between a read and its first record there.

        Args:
            first_offsets: of the transaction's records, by partition; negative if not known.
        """
        for tp, offset in first_offsets.items():
            end = self._ends.pop(tp, offset)
            try:
                if end != offset and (offset < 0 or self._was_missed(tp, end, offset)):
                    return Failed(Verdict.NEW_PRODUCER, _stale(tp, end, offset))
            except BridgeError as e:
                return Failed(Verdict.NEW_PRODUCER, e)
        return None

    def _was_missed(self, tp: PartitionId, end: int, offset: int) -> bool:
        span = (end, min(offset, end + _MAX_GAP))
        records = [one.record for one in self._tails.read({tp: span}, committed=False)[tp]]
        if tp not in self._state:
            return any(map(self._begins_transaction, records))
        return offset > span[1] or not all(map(_is_request, records))

    def _begins_transaction(self, record: OutboundRecord) -> bool:
        is_foreign = self._source is not None and is_from_another_journal(
            record.headers, self._source
        )
        return not is_foreign and transaction_of(record.headers) is not None


def _is_request(record: OutboundRecord) -> bool:
    return is_request(record.key, record.value)


def _stale(tp: PartitionId, end: int, offset: int) -> UnavailableError:
    return UnavailableError(
        f"Kafka: {tp[0]}[{tp[1]}] was read up to offset {end}, but the next record got "
        f"offset {offset}: a former leader has answered; the transaction was aborted",
        "nothing is lost or duplicated; if this repeats, look for a broker that is cut off from "
        "the controller",
        code="kafka-unavailable",
    )
