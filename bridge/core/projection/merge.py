"""Keep each entity's order across the partitions that may hold its events: a *lane*.

A record may be applied once two things hold for each other partition of its lane:

1. That partition is read far enough to show every record that was published earlier. A
   transaction's records are in all logs before it commits. So it is enough to have reached an end
   that was queried after the record was fetched, or the start of a later transaction.
2. The entity's next record there does not come first. Transactions decide that before sequence
   numbers do, because an entity that is created again repeats its numbers.

Records that no relay's transaction has marked can need more reading than memory allows. They are
merged by event time, with `LOOK_AHEAD_BYTES` of each other partition in view.
"""

from collections import defaultdict, deque
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from itertools import islice, pairwise
from typing import Final

from bridge.core.relay.missing_markers import TransactionId

__all__ = ["LOOK_AHEAD_BYTES", "Lane", "WaitingRecord"]

type _Partition = tuple[str, int]

LOOK_AHEAD_BYTES = 16 * 1024 * 1024
"""So much of one partition is held in memory, and more only to see the end of a transaction."""

_NO_TRANSACTION: Final = TransactionId(-1, 0)
_NO_OFFSET: Final = -1
_LATEST: Final = b"\xff"


@dataclass(slots=True)
class WaitingRecord:
    """A record that is fetched, and not yet applied.

    Attributes:
        entity: None if it has no place in an entity's order, as a late event has not.
        time: sorts as the event time does.
        size: the memory that it takes, in bytes.
        begins: the transaction whose first record in this partition it is.
        follows: a transaction that is known to have begun before it was published.
        precedes: a transaction that is known to have begun after it was published.
    """

    offset: int
    entity: bytes | None
    sequence_nr: int
    time: bytes
    size: int
    begins: TransactionId | None
    follows: TransactionId = _NO_TRANSACTION
    precedes: TransactionId | None = None

    def comes_before(self, other: WaitingRecord) -> bool:
        """Compare two records of one entity."""
        if self.precedes is not None and self.precedes <= other.follows:
            return True
        is_later = other.precedes is not None and other.precedes <= self.follows
        return not is_later and self.sequence_nr < other.sequence_nr


class _Backlog:
    """The waiting records of one partition.

    Attributes:
        transaction: the last one whose start was read.
    """

    def __init__(self) -> None:
        self.records: deque[WaitingRecord] = deque()
        self.by_entity: dict[bytes, deque[WaitingRecord]] = defaultdict(deque)
        self.transaction = _NO_TRANSACTION
        self.size = 0
        self._last: WaitingRecord | None = None

    @property
    def middle(self) -> WaitingRecord:
        return self.records[len(self.records) // 2]

    def add(self, record: WaitingRecord) -> None:
        if record.begins is not None:
            if not self._may_be_copy(record):
                self._end_earlier(record.begins)
            self.transaction = record.begins
            record.precedes = record.begins.next
        elif self._last is not None and record.offset == self._last.offset + 1:
            record.precedes = self._last.precedes  # a transaction's marker would leave a gap
        record.follows = self.transaction
        self._last = record
        self.records.append(record)
        self.size += record.size
        if record.entity is not None:
            self.by_entity[record.entity].append(record)

    def drop(self, below: int) -> None:
        while self.records and self.records[0].offset < below:
            record = self.records.popleft()
            self.size -= record.size
            if record.entity is not None:
                of_entity = self.by_entity[record.entity]
                of_entity.popleft()
                if not of_entity:
                    del self.by_entity[record.entity]

    def _may_be_copy(self, record: WaitingRecord) -> bool:
        """A mirror can repeat a transaction's first record behind later ones."""
        if self._last is None:
            return False
        of_entity = self.by_entity.get(record.entity or b"")
        is_behind = bool(of_entity and record.sequence_nr <= of_entity[-1].sequence_nr)
        return is_behind or record.time < self._last.time

    def _end_earlier(self, transaction: TransactionId) -> None:
        for earlier in reversed(self.records):
            if earlier.precedes is not None:
                break
            earlier.precedes = transaction


class Lane:
    """Decides which records of its partitions may be applied, and which to fetch for that.

    In its methods, `held` are the partitions that wait for others, such as at a partition switch.
    """

    def __init__(self, partitions: Iterable[_Partition]) -> None:
        self._backlogs = {tp: _Backlog() for tp in partitions}
        self.partitions = frozenset(self._backlogs)
        # For a partition and another: up to which of its offsets the other is read far enough.
        self._cleared: dict[tuple[_Partition, _Partition], int] = {}
        # For such a pair: a further offset, and the end that the other must reach for it.
        self._targets: dict[tuple[_Partition, _Partition], tuple[int, int]] = {}

    def restart(self, tp: _Partition) -> None:
        """Forget a partition's records, because it is read again from its stored offset."""
        self._backlogs[tp] = _Backlog()
        self._cleared.clear()
        self._targets.clear()

    def add(self, tp: _Partition, records: Iterable[WaitingRecord]) -> None:
        """Append fetched records."""
        backlog = self._backlogs[tp]
        for record in records:
            backlog.add(record)

    def drop(self, tp: _Partition, below: int) -> None:
        """Remove the records that are applied."""
        self._backlogs[tp].drop(below)

    def ends_needed(self) -> set[_Partition]:
        """Return the partitions whose high watermarks `note_ends` needs."""
        return {other for _, other in self._without_target()}

    def note_ends(self, ends: Mapping[_Partition, int]) -> None:
        """Take high watermarks that were queried after the last `add`."""
        for tp, other in self._without_target():
            self._targets[tp, other] = (self._backlogs[tp].records[-1].offset, ends[other])

    def note_positions(self, positions: Mapping[_Partition, int]) -> None:
        """Take the offsets below which all records were added."""
        for (tp, other), (offset, end) in list(self._targets.items()):
            if positions.get(other, _NO_OFFSET) >= end:
                self._cleared[tp, other] = offset
                del self._targets[tp, other]

    def needs(self, other: _Partition) -> bool:
        """Return whether another partition's next record waits for more of this one to be read."""
        backlog = self._backlogs[other]
        waiting = [
            first
            for tp, first in self._firsts()
            if tp != other and not self._is_cleared(tp, first, other)
        ]
        if backlog.size < LOOK_AHEAD_BYTES:
            return bool(waiting)
        unfinished = backlog.records[-1].precedes
        return unfinished is not None and any(first.precedes == unfinished for first in waiting)

    def admitted(self, tp: _Partition, limit: int, held: Collection[_Partition] = ()) -> int:
        """Return how many of a partition's next records may be applied, up to `limit`."""
        if count := self._count(tp, limit):
            return count
        free = [other for other, _ in self._firsts() if other not in held]
        if tp not in free or any(self._count(other, 1) for other in free):
            return 0
        if any(map(self.needs, self._backlogs)):
            return 0

        # No reading tells more, so event times must. Half of what is in view is their margin.
        full = (other for other, found in self._backlogs.items() if found.size >= LOOK_AHEAD_BYTES)
        times = {other: self._backlogs[other].middle.time for other in full}
        if any(self._count(other, 1, times) for other in free):
            return self._count(tp, limit, times)

        # If every next record waits for another, some numbers repeat. If a copy is the cause, the
        # record that was published first is safe; otherwise a record will fail.
        times = dict.fromkeys(times, _LATEST)
        unblocked = [other for other in free if self._count(other, 1, times)]
        firsts = {other: self._backlogs[other].records[0] for other in unblocked or free}
        is_marked = all(first.follows != _NO_TRANSACTION for first in firsts.values())

        # Where transactions do not tell, the entity whose numbers start again has caused the wait.
        # The numbers of the other entities are right, so their records go on waiting.
        ages = {
            other: (is_marked and first.follows, not self._starts_again(first.entity), first.time)
            for other, first in firsts.items()
        }
        return int(tp == min(ages, key=ages.__getitem__))

    def _starts_again(self, entity: bytes | None) -> bool:
        """Return whether an entity's sequence numbers fall within a partition's waiting records."""
        backlogs = self._backlogs.values()
        of_entity = (backlog.by_entity.get(entity or b"", ()) for backlog in backlogs)
        pairs = (pair for records in of_entity for pair in pairwise(records))
        return any(later.sequence_nr < earlier.sequence_nr for earlier, later in pairs)

    def _count(
        self, tp: _Partition, limit: int, times: Mapping[_Partition, bytes] | None = None
    ) -> int:
        """Count the next records that pass both rules.

        Args:
            times: some partitions count as read far enough for the records up to these times.
        """
        others = [(other, found) for other, found in self._backlogs.items() if other != tp]
        count = 0
        for record in islice(self._backlogs[tp].records, limit):
            for other, backlog in others:
                is_early = times is not None and other in times and record.time <= times[other]
                if not (is_early or self._is_cleared(tp, record, other)):
                    return count
                rivals = None if record.entity is None else backlog.by_entity.get(record.entity)
                if rivals and rivals[0].comes_before(record):
                    return count
            count += 1
        return count

    def _is_cleared(self, tp: _Partition, record: WaitingRecord, other: _Partition) -> bool:
        if record.offset <= self._cleared.get((tp, other), _NO_OFFSET):
            return True
        return record.precedes is not None and record.precedes <= self._backlogs[other].transaction

    def _firsts(self) -> Iterator[tuple[_Partition, WaitingRecord]]:
        return ((tp, found.records[0]) for tp, found in self._backlogs.items() if found.records)

    def _without_target(self) -> list[tuple[_Partition, _Partition]]:
        return [
            (tp, other)
            for tp, first in self._firsts()
            for other in self._backlogs
            if other != tp
            and (tp, other) not in self._targets
            and not self._is_cleared(tp, first, other)
        ]
