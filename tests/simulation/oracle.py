"""The oracle: the ground truth, against which the guarantees are checked after every commit."""

import math
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field

from bridge.core.model.cursor import Cursor, JournalIdentity
from bridge.core.model.positions import (
    BinlogPosition,
    GapsPosition,
    WalPosition,
    WatermarkPosition,
    WindowPosition,
)
from bridge.core.model.published_head import NOTHING_PUBLISHED, PublishedHead
from bridge.core.model.rows import JournalRow
from bridge.core.model.sharding import Shard
from bridge.records.cursor_codec import decode_cursor
from bridge.records.headers import LATE_HEADER
from bridge.records.outbound import OutboundRecord
from bridge.records.parked_codec import ParkedLedger
from bridge.records.published_heads import decode_head
from tests.doubles.journals.database import StoredRow
from tests.doubles.kafka.broker import StoredRecord
from tests.simulation.read_model_oracle import ALL_TOPICS, ReadModelOracle, Rows
from tests.simulation.second_lives import SecondLives

__all__ = ["POISONED", "SUBSCRIBED", "ExpectedRow", "InvariantError", "Oracle", "topic_of"]

POISONED = "p"
"""Tag of events that are too large for its topic."""

SUBSCRIBED = ("a", "b")
"""Tags of which projections build their read model."""


class InvariantError(BaseException):
    """A delivery guarantee is violated. No exception handler of the product may catch this."""


def topic_of(tag: str) -> str:
    """The topic of a tag in these worlds."""
    return f"shop.{tag}"


_SUBSCRIBED_TOPICS = frozenset(map(topic_of, SUBSCRIBED))


@dataclass(slots=True)
class ExpectedRow:
    """A row as its writer knows it.

    Attributes:
        number: unique; it is the row's payload.
        topics: where it must appear, once each.
        causes: numbers of rows that its writer had seen committed before it wrote this one.
        timeline: the database's, when the row was committed; a prepared one outlasts a failover.
        lost: a failover took it back, although it was durable.
        deleted: the application has deleted it.
    """

    number: int
    key: tuple[str, int]
    topics: frozenset[str]
    causes: tuple[int, ...]
    after_restore: bool = False
    timeline: int = 1
    lost: bool = False
    durable: bool = False
    deleted: bool = False
    published: set[str] = field(default_factory=set)


class Oracle:
    """Knows every row and every record.

    Args:
        inversions: writers may commit an entity's events out of order.
        shards: the journal's number of shards.
        ordered: the journal's ordering puts causes before effects.
        counts_events: a row's sequence number is its position among all rows of the log.
        compacted: the topics in which a key's last record must be its latest event.
        lives: the entities whose sequence numbers repeat where a projection reads them.

    Attributes:
        failure: the first violated guarantee.
        pending: committed rows that are not in all their topics yet.
        parked: the committed parked state.
        read_model: the ground truth of the projection.
    """

    def __init__(
        self,
        counts: Counter[str],
        *,
        inversions: bool,
        shards: int,
        ordered: bool,
        counts_events: bool = False,
        compacted: tuple[str, ...] = (),
        lives: SecondLives,
    ) -> None:
        self.compacted = compacted
        self._counts_events = counts_events
        self._logged: list[int] = []  # the number of rows of each transaction in the log
        self._ordered = ordered
        self._counts = counts
        self._shards = shards
        self._inversions = inversions
        self.failure: InvariantError | None = None
        self.restored = False
        self.pending: dict[int, StoredRow] = {}
        self.rows: dict[int, ExpectedRow] = {}
        self.parked = ParkedLedger()
        self.read_model = ReadModelOracle(counts, self.require, lives)
        self._lives = lives
        self._places: dict[int, tuple[int, int]] = {}
        self._seen: set[tuple[str, str, int]] = set()
        self._owed: set[tuple[str, int]] = set()
        self._heads: dict[tuple[str, int, str], int] = {}
        self._entity_partition: dict[tuple[str, str], int] = {}
        self._offsets: dict[tuple[str, int], int] = {}
        self._awaited: dict[tuple[int, str], dict[int, int]] = defaultdict(dict)
        self._cursors: dict[int, Cursor] = {}
        self._published_heads: dict[str, PublishedHead] = {}
        self._deleted_before_init = 0
        self._reported: set[tuple[str, int]] = set()
        self._unmarked: list[JournalIdentity] = []
        self._log_ends: dict[int, int] = {}
        self._lost_witnesses: set[str] = set()
        self._lost_rows: list[tuple[ExpectedRow, int]] = []  # with the last timeline that had it

    @property
    def needs_operator(self) -> bool:
        """Whether the database lacks something that a committed cursor covers."""
        return self.restored or any(self._is_lost(one.identity) for one in self.cursors)

    @property
    def may_stop(self) -> bool:
        """The same, also for a cursor without a marker, which recovery may count as aborted."""
        return self.needs_operator or any(map(self._is_lost, self._unmarked))

    def _is_lost(self, identity: JournalIdentity) -> bool:
        end = self._log_ends.get(identity.timeline, math.inf)
        return identity.witness in self._lost_witnesses or int(identity.log or 0) > end

    @property
    def last_number(self) -> int:
        """Number of the row that was written last."""
        return len(self.rows) - 1

    # --- the journal ------------------------------------------------------------------------

    def write(
        self, key: tuple[str, int], tags: Iterable[str], causes: Iterable[int]
    ) -> ExpectedRow:
        """Record an inserted row, which is not visible yet."""
        topics = frozenset(topic_of(tag) for tag in tags)
        row = ExpectedRow(len(self.rows), key, topics, tuple(causes), self.restored)
        self.rows[row.number] = row
        return row

    def commit_rows(self, stored: Iterable[StoredRow], place: int) -> None:
        """A transaction is committed; `place`: its number in the log."""
        self._logged[place:] = [0]  # a crash or a failover may have cut the log short
        for in_transaction, row in enumerate(stored, start=1):
            number = number_of(row.row)
            if self._counts_events:
                self._logged[-1] = in_transaction
                self.rows[number].key = (row.row.persistence_id, sum(self._logged))
            if number not in self.pending:
                self._places[number] = (place, in_transaction)
                self.rows[number].timeline = len(self._log_ends) + 1
            if self.rows[number].topics - self.rows[number].published:
                self.pending.setdefault(number, row)

    def flush_rows(self, stored: Iterable[StoredRow]) -> None:
        """Rows are durable: no crash takes them back."""
        for row in stored:
            self.rows[number_of(row.row)].durable = True

    def lose_rows(self, stored: Iterable[StoredRow]) -> None:
        """A crash took rows back."""
        for row in stored:
            number = number_of(row.row)
            oracle = self.rows[number]
            if oracle.durable:
                continue  # a repetition of it was lost
            self.pending.pop(number, None)
            self.require(not oracle.published, f"row {oracle.key} was lost, and is published")

    def delete(self, persistence_id: str, up_to: int) -> None:
        """The application has deleted an entity's events up to a sequence number."""
        for row in self.rows.values():
            row.deleted |= row.durable and row.key[0] == persistence_id and row.key[1] <= up_to

    def clean_up(self, number: int) -> None:
        """A relay deletes or marks a row."""
        row = self.rows[number]
        self._counts["clean_up"] += 1
        lacking = {t for t in row.topics - row.published if not self._awaits_marker(row, t)}
        self.require(not lacking, f"row {row.key} is cleaned up, but is not in {sorted(lacking)}")

    def note_reading_again(self) -> None:
        """A relay reads the log again, for events that the clean-up's queue lacks."""
        self._counts["read_again"] += 1

    def report_lost(self, persistence_id: str, first: int, last: int) -> None:
        """A relay reports these events as deleted, or their numbers as expired."""
        self._reported |= {(persistence_id, number) for number in range(first, last + 1)}

    def delete_before_init(self, persistence_id: str, up_to: int) -> None:
        """The same before `bridge init`, so that the events are expected nowhere."""
        self._deleted_before_init += up_to
        for row in self.rows.values():
            if row.key[0] == persistence_id and row.key[1] <= up_to:
                row.topics = frozenset()
                del self.pending[row.number]

    def end_timeline(self, at: int, rows: Iterable[int], witnesses: Iterable[str]) -> None:
        """A standby with `at` transactions is promoted; it lacks these rows and witnesses."""
        self._log_ends = {one: min(end, at) for one, end in self._log_ends.items()}
        self._log_ends[len(self._log_ends) + 1] = at
        self._lost_witnesses.update(witnesses)
        for number in rows:
            row = self.rows[number]
            row.durable, row.lost = False, True
            self.pending.pop(number, None)
            self._lost_rows.append((row, len(self._log_ends)))

    def restore(self) -> None:
        """An old backup takes the journal's place."""
        self.restored = True
        self.pending.clear()

    # --- the topics -------------------------------------------------------------------------

    def commit_records(self, records: Iterable[tuple[int, OutboundRecord]]) -> None:
        """Records, with their offsets, became visible to ``read_committed`` readers."""
        for offset, record in records:
            if record.topic.endswith("--parked"):
                # Operators write there as well.
                self.parked.apply(record.key, record.value)
                continue
            place = (record.topic, record.partition)
            after = offset > self._offsets.get(place, -1)
            self.require(after, f"two producers write {place} at a time")
            self._offsets[place] = offset
            if record.topic.endswith("--heads"):
                self._published_heads[record.key.decode()] = decode_head(record.value)
            elif not record.topic.startswith("shop--"):
                self._commit_record(record)
        self._lives.published(dict(sorted((pid, n) for (_, _, pid), n in self._heads.items())))

    def owe(self, record: OutboundRecord) -> None:
        """Record a committed record that is invisible because its marker is missing."""
        if record.topic.endswith("--cursors") and record.value is not None:
            self._unmarked.append(decode_cursor(record.value).identity)
        if not record.topic.startswith("shop--"):
            self._counts["owed"] += 1
            self._owed.add((record.topic, _number_in(record)))

    def is_owed(self, topic: str, record: StoredRecord) -> bool:
        """Return whether such a record has yet to be written again."""
        number = _number_in(record) if record.key.startswith(b"e-") else None
        return (topic, number) in self._owed and topic not in self.rows[number].published

    def _commit_record(self, record: OutboundRecord) -> None:
        row = self.rows[_number_in(record)]
        topic, partition = record.topic, record.partition
        where = f"row {row.key} in {topic}/{partition}"
        self._counts["records"] += 1
        self.require(topic in row.topics, f"{where}: not its topic")
        self.require(row.durable or row.lost, f"{where}: not committed, or not durable")
        self.require(not row.after_restore, f"{where}: written to a restored database")
        self.require((topic, *row.key) not in self._seen, f"{where}: twice")
        self._seen.add((topic, *row.key))
        pid = row.key[0]
        home = self._entity_partition.setdefault((topic, pid), partition)
        self.require(home == partition, f"{where}: its entity is in partition {home}")
        self._check_order(row, record, where)
        if self._ordered:
            self._check_causes(row, topic, partition, where)
        row.published.add(topic)
        if topic == _taken_from(row):
            was_hidden = (topic, row.number) in self._owed
            self.read_model.publish(topic, *row.key, was_hidden or LATE_HEADER in record.headers)
        if row.topics == row.published:
            self.pending.pop(row.number, None)
            self._counts["rows_published"] += 1

    def _check_order(self, row: ExpectedRow, record: OutboundRecord, where: str) -> None:
        pid, number = row.key
        entity = (record.topic, record.partition, pid)
        sent = int(dict(record.headers)["ce_sequence"])
        self.require(sent == number, f"{where}: has sequence number {sent}")
        late = LATE_HEADER in record.headers
        head = self._heads.get(entity, -1)
        self.require(late or number > head, f"{where}: after sequence number {head} of its entity")
        is_older = number < head and record.topic in self.compacted
        self.require(not is_older, f"{where}: an older state after that of {head}")
        self._counts["tombstones"] += record.value is None
        self.require(self._inversions or not late, f"{where}: marked late for nothing")
        self._counts["late_marked"] += late
        self._heads[entity] = max(head, number)

    def _check_causes(self, row: ExpectedRow, topic: str, partition: int, where: str) -> None:
        effect = self._awaited.get((row.number, topic), {}).get(partition)
        self.require(effect is None, f"{where}: after one of its effects")
        for number in row.causes:
            cause = self.rows[number]
            waits = topic in cause.topics and topic not in cause.published
            if waits and not self._is_parked(*cause.key):
                self._awaited[number, topic].setdefault(partition, row.number)

    def commit_cursor(self, cursor: Cursor) -> None:
        """A cursor was committed, the records of its transaction before it."""
        last = self._cursors.get(cursor.shard)
        self._cursors[cursor.shard] = cursor
        self._check_switch_over(cursor)
        if last is not None:
            forward = cursor.rows >= last.rows and _reaches(cursor, last)
            self.require(forward, f"the cursor went back: {last.position} → {cursor.position}")
        if isinstance(cursor.position, WatermarkPosition):
            counted = cursor.position.tally.found.total()
            self.require(counted == cursor.rows, f"{counted} of {cursor.rows} rows are counted")
        if self.restored:
            return
        self._excuse_superseded()
        self._excuse_deleted()
        for stored in self.pending.values():
            row = self.rows[number_of(stored.row)]
            if row.timeline > cursor.identity.timeline:
                continue  # the commit was under way during a switch-over
            if all(self._awaits_marker(row, topic) for topic in row.topics - row.published):
                continue  # it still has to appear in the end
            if Shard.of(row.key[0], self._shards) != cursor.shard or self._is_parked(*row.key):
                continue
            self.require(
                not _is_covered(cursor, stored, self._places[row.number]),
                f"the cursor {cursor.position} has passed row {row.key}, which is not published",
            )

    def _excuse_deleted(self) -> None:
        """Expect no deleted event that a relay has reported, once its head has passed it.

        If its number had expired before it was written, a feed may still deliver it as late.
        """
        for row in map(self.rows.__getitem__, list(self.pending)):
            pid, number = row.key
            head = self._published_heads.get(pid, NOTHING_PUBLISHED)
            is_passed = number <= head.last
            is_reported = row.key in self._reported
            if row.deleted and is_passed and is_reported and not self._is_parked(pid, number):
                if head.took(number):
                    row.topics = frozenset(row.published)
                del self.pending[row.number]
                self._counts["deleted_unpublished"] += 1

    def uncounted(self) -> int:
        """Return the events since `bridge init` that the cursors have neither taken nor counted.

        A sequence number whose append failed counts as expired, and so does an event that was
        deleted after its number had expired.
        """
        last = dict(sorted(row.key for row in self.rows.values() if row.durable))
        written = sum(last.values()) - self._deleted_before_init
        tallies = [cursor.position.tally for cursor in self.cursors]
        lost = sum(tally.deleted + tally.given_up - tally.marked_late for tally in tallies)
        return written - sum(cursor.rows for cursor in self.cursors) - lost

    def _excuse_superseded(self) -> None:
        """Expect no event in a compacted topic in which a later one has overtaken it."""
        for row in map(self.rows.__getitem__, list(self.pending) if self._inversions else ()):
            pid, number = row.key
            for topic in row.topics.intersection(self.compacted) - row.published:
                partition = self._entity_partition.get((topic, pid))
                if self._heads.get((topic, partition, pid), -1) > number:
                    row.topics -= {topic}
                    self._counts["superseded"] += 1
            if row.topics == row.published:
                del self.pending[row.number]

    def _awaits_marker(self, row: ExpectedRow, topic: str) -> bool:
        """Return whether its record lacks the marker, or that of an event that supersedes it."""
        if (topic, row.number) in self._owed:
            return True
        owed = (self.rows[number].key for name, number in self._owed if name == topic)
        may_be_late = self._inversions and topic in self.compacted
        return may_be_late and any(key[0] == row.key[0] and key > row.key for key in owed)

    def _check_switch_over(self, cursor: Cursor) -> None:
        for row, last_timeline in self._lost_rows:
            own = Shard.of(row.key[0], self._shards) == cursor.shard
            self.require(
                not (own and row.published and last_timeline < cursor.identity.timeline),
                f"the relay continues on a new primary that lacks the published row {row.key}",
            )

    def _is_parked(self, persistence_id: str, number: int) -> bool:
        entity = self.parked.entities.get(persistence_id)
        return entity is not None and entity.holds(number)

    # --- the read model ---------------------------------------------------------------------

    def fold(self) -> Rows:
        """Return the read model that the journal's durable rows call for, in sequence order."""
        numbers = defaultdict(set)
        for row in self.rows.values():
            # A deleted event that a relay has reported may still arrive late, but need not.
            is_excused = row.deleted and row.key in self._reported
            if is_excused and row.number not in self.pending and not row.published:
                continue
            if row.durable and (topic := _taken_from(row)):
                numbers[topic, row.key[0]].add(row.key[1])
                numbers[ALL_TOPICS, row.key[0]].add(row.key[1])
        return {key: tuple(sorted(found)) for key, found in numbers.items()}

    def require_fold(self, rows: Rows) -> None:
        """Check the final read model. An entity with a late event may have another order."""
        with_late = {
            entity for (_, entity), numbers in rows.items() if any(n.late for n in numbers)
        }
        rows = {
            key: tuple(sorted(numbers)) if key[1] in with_late else numbers
            for key, numbers in rows.items()
        }
        self.require(rows == self.fold(), f"the read model is {rows}, not {self.fold()}")

    @property
    def cursors(self) -> Collection[Cursor]:
        """The last one of each shard that has begun."""
        return self._cursors.values()

    def require(self, holds: bool, otherwise: str) -> None:
        """Check an invariant; remember and raise the first violation."""
        if not holds:
            error = InvariantError(otherwise)
            self.failure = self.failure or error
            raise error


def _taken_from(row: ExpectedRow) -> str | None:
    """Return the topic of a row's first subscribed tag; the writers sort those tags."""
    return min(row.topics & _SUBSCRIBED_TOPICS, default=None)


def number_of(row: JournalRow) -> int:
    """The unique number that a row carries as its payload; a tombstone, as its type."""
    return int(row.payload or row.event_type)


def _number_in(record: OutboundRecord | StoredRecord) -> int:
    return int(record.value or dict(record.headers)["ce_type"])


def _is_covered(cursor: Cursor, stored: StoredRow, place: tuple[int, int]) -> bool:
    """Return whether the cursor claims that the row at this log position is published."""
    match cursor.position:
        case WindowPosition() as window:
            if window.old.sees(stored.txid):
                return True
            within = window.new is not None and window.new.sees(stored.txid)
            return within and window.after is not None and stored.row.place <= window.after
        case GapsPosition() as gaps:
            id_ = int(stored.row.place[0])
            return id_ <= gaps.highest and id_ not in gaps.missing
        case WalPosition() as after:
            return after.took(place)
        case BinlogPosition(taken, rows):
            return place <= (taken.size, rows)
        case WatermarkPosition():
            return False  # the heads record what is published
    raise TypeError(f"no position of these worlds: {cursor.position}")


def _reaches(cursor: Cursor, last: Cursor) -> bool:
    match cursor.position, last.position:
        case WindowPosition() as now, WindowPosition() as before:
            if now.old == before.old and now.new == before.new:
                return (now.after or ()) >= (before.after or ())
            return now.old.follows(before.old)
        case GapsPosition() as here, GapsPosition() as there:
            left_out = here.left_out(here.highest) - there.left_out(here.highest)
            return here.highest >= there.highest and not left_out
        case WalPosition() as reached, WalPosition() as left:
            return reached >= left
        case BinlogPosition(taken, rows), BinlogPosition(taken_before, rows_before):
            return taken.covers(taken_before) and (taken != taken_before or rows >= rows_before)
        case WatermarkPosition(after), WatermarkPosition(earlier):
            return (after or ()) >= (earlier or ())
    raise TypeError(f"from {last.position} to {cursor.position}")
