"""Hold a worker's fetched records until they are applied, and merge those of a lane."""

from bisect import bisect_left
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from operator import attrgetter
from typing import Final

from bridge.core.projection.merge import Lane, WaitingRecord
from bridge.core.projection.offsets import PartitionOwnership
from bridge.projections.worker.ports import PartitionId
from bridge.records.headers import LATE_HEADER, TRANSACTION_HEADER
from bridge.records.inbound import InboundRecord, tags_of
from bridge.records.subscription import Subscription
from bridge.records.transactions import transaction_of
from bridge.records.user_headers import own_headers

__all__ = ["RecordInbox"]

_RECORD_BYTES: Final = 1_500
"""About the memory of a record with its headers, and without its value."""


class RecordInbox:
    """The records of the claimed partitions.

    Args:
        claims: the worker's, as they change. A lane rests unless all its partitions are claimed.
        lanes: see `LaneFinder`. Any other partition is applied as it is fetched.
    """

    def __init__(
        self,
        subscription: Subscription,
        claims: Mapping[PartitionId, PartitionOwnership],
        lanes: Iterable[Iterable[PartitionId]] = (),
    ) -> None:
        self._subscription = subscription
        self._claims = claims
        self._records: dict[PartitionId, list[InboundRecord]] = {}
        self._lanes = list(map(Lane, lanes))
        self._lane_of = {tp: lane for lane in self._lanes for tp in lane.partitions}

    @property
    def filled(self) -> list[PartitionId]:
        """The claimed partitions that have records here."""
        return [tp for tp in self._claims if self._records[tp]]

    @property
    def whole_lanes(self) -> list[Lane]:
        """The lanes whose partitions are all claimed."""
        return [lane for lane in self._lanes if self._is_whole(lane)]

    def first_offset(self, tp: PartitionId) -> int | None:
        """Return the offset of a claimed partition's next record, if that is here."""
        return next((record.offset for record in self._records[tp]), None)

    def splits_a_lane(self, assigned: Collection[PartitionId]) -> bool:
        """Return whether an assignment has only a part of some lane."""
        lanes = (self._lane_of[tp] for tp in assigned if tp in self._lane_of)
        return not all(lane.partitions.issubset(assigned) for lane in lanes)

    def restart(self, tp: PartitionId) -> None:
        """Forget a partition's records. Call this with each seek."""
        self._records[tp] = []
        if lane := self._lane_of.get(tp):
            lane.restart(tp)

    def add(self, tp: PartitionId, records: Sequence[InboundRecord]) -> None:
        """Append fetched records."""
        self._records[tp] += records
        if lane := self._lane_of.get(tp):
            lane.add(tp, map(self._waiting, records))

    def drop(self, tp: PartitionId, below: int) -> None:
        """Remove the records that are applied."""
        records = self._records[tp]
        del records[: bisect_left(records, below, key=attrgetter("offset"))]
        if lane := self._lane_of.get(tp):
            lane.drop(tp, below)

    def to_fetch(self, applicable: Collection[PartitionId]) -> list[PartitionId]:
        """Return the partitions that have no records, and those that a lane must see more of.

        Args:
            applicable: those that go on without a fetch.
        """
        return [
            tp
            for tp in self._claims
            if not self._records[tp]
            or (tp not in applicable and tp in self._lane_of and self._lane_of[tp].needs(tp))
        ]

    def admitted(
        self, tp: PartitionId, limit: int, held: Collection[PartitionId]
    ) -> Sequence[InboundRecord]:
        """Return up to `limit` of a partition's next records that no other partition precedes."""
        if lane := self._lane_of.get(tp):
            limit = lane.admitted(tp, limit, held) if self._is_whole(lane) else 0
        return self._records[tp][:limit]

    def _is_whole(self, lane: Lane) -> bool:
        return lane.partitions <= self._claims.keys()

    def _waiting(self, record: InboundRecord) -> WaitingRecord:
        headers = own_headers(dict(record.headers))
        entity, number, begins = None, 0, None
        with suppress(ValueError):  # it is no event, and fails when it is next
            number = int(headers.get("ce_sequence") or b"")
            is_taken = self._subscription.takes(record.topic, tags_of(headers.get("ce_tags")))
            if is_taken and LATE_HEADER[0] not in headers:
                entity = headers.get("ce_subject") or record.key
        if mark := headers.get(TRANSACTION_HEADER):
            begins = transaction_of([(TRANSACTION_HEADER, mark.decode(errors="replace"))])
        time, size = headers.get("ce_time") or b"", len(record.value or b"") + _RECORD_BYTES
        return WaitingRecord(record.offset, entity, number, time, size, begins)
