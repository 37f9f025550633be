"""Every record of a journal's topics, on disk, to be asked event by event."""

from collections.abc import Iterable, Iterator
from enum import Enum, auto
from typing import NamedTuple

from bridge.ops.verify.spill import TempDatabase
from bridge.ops.verify.topics import TopicRecord

__all__ = ["LostRecord", "Presence", "TopicIndex"]

_UNKNOWN, _THERE, _REPLACED = range(3)
"""What the journal says of a record: nothing yet, it holds the event, it holds another one."""

_TABLES = """
CREATE TABLE found (
  pid BLOB, topic TEXT, seq INTEGER, content INTEGER, part INTEGER, off INTEGER, state INTEGER);
CREATE TABLE kept (pid BLOB PRIMARY KEY, kept_from INTEGER) WITHOUT ROWID;
"""
_JUDGED_AT_ONCE = 10_000

_INDEX = "CREATE INDEX found_event ON found (pid, topic, seq)"
_HELD = "SELECT rowid, content, state FROM found WHERE pid = ? AND topic = ? AND seq = ?"
_JUDGE = "UPDATE found SET state = ? WHERE rowid = ?"
_IS_OVERTAKEN = "SELECT 1 FROM found WHERE pid = ? AND topic = ? AND seq > ? LIMIT 1"
_EXPLAIN = f"""
UPDATE found SET state = {_THERE} WHERE pid = ? AND topic = ? AND seq = ? AND state = {_UNKNOWN}
"""
_EXPLAIN_PURGED = f"""
UPDATE found SET state = {_THERE} WHERE pid = ? AND seq BETWEEN ? AND ? AND state = {_UNKNOWN}
"""
_UNEXPLAINED = f"""
SELECT DISTINCT pid FROM found WHERE state = {_UNKNOWN} AND (? IS NULL OR pid > ?)
ORDER BY pid LIMIT 1000
"""
_LOST = f"""
SELECT pid, seq, topic, part, off FROM found LEFT JOIN kept USING (pid)
WHERE state = {_REPLACED} OR (state = {_UNKNOWN} AND NOT coalesce(seq < kept_from, 0))
ORDER BY pid, seq, topic, part, off
"""


class Presence(Enum):
    """What a topic holds of an event."""

    YES = auto()
    NO = auto()
    OVERTAKEN = auto()
    """No, but later ones of its entity."""
    OTHER = auto()
    """Another event of the same number."""


class LostRecord(NamedTuple):
    """A record whose event is not in the journal."""

    persistence_id: bytes
    sequence_nr: int
    topic: str
    partition: int
    offset: int


class TopicIndex(TempDatabase):
    """Records by event, and which of them the journal still has.

    Args:
        records: all committed records of the journal's topics; those that are not ours are left
            out.
    """

    def __init__(self, records: Iterable[TopicRecord]) -> None:
        super().__init__(_TABLES)
        rows = (
            (r.key, r.topic, r.sequence_nr, r.content, r.partition, r.offset, _UNKNOWN)
            for r in records
            if r.sequence_nr is not None
        )
        self._insert("INSERT INTO found VALUES (?, ?, ?, ?, ?, ?, ?)", rows)
        self._rows(_INDEX)
        self._judged: list[tuple[int, int]] = []

    def see(self, pid: bytes, topic: str, sequence_nr: int, content: int | None) -> Presence:
        """What a topic holds of an event that is in the journal.

        Args:
            content: None when no record of it can exist.
        """
        event = (pid, topic, sequence_nr)
        held = False
        records = self._rows(_HELD, event)
        for number, found, state in records:
            judged = _THERE if found == content else _REPLACED
            held = held or judged is _THERE
            if judged != state:
                self._judged.append((judged, number))
        if len(self._judged) > _JUDGED_AT_ONCE:
            self._keep_judged()
        if held:
            return Presence.YES
        if records:
            return Presence.OTHER
        return Presence.OVERTAKEN if self._rows(_IS_OVERTAKEN, event) else Presence.NO

    def agrees(self) -> bool:
        """Whether any event that was seen is in its topic."""
        self._keep_judged()
        return bool(self._rows(f"SELECT 1 FROM found WHERE state = {_THERE} LIMIT 1"))

    def unexplained(self, after: bytes | None) -> list[bytes]:
        """Entities of records that no event has explained, the next ones after an entity."""
        self._keep_judged()
        return [pid for (pid,) in self._rows(_UNEXPLAINED, (after, after))]

    def explain(
        self,
        rows: Iterable[tuple[bytes, str, int]],
        purged: Iterable[tuple[bytes, int, int]],
        kept: Iterable[tuple[bytes, int]],
    ) -> None:
        """Take what else is known of such entities.

        Args:
            rows: persistence id, topic and number of all their events, also of those that the
                journal's reader does not deliver any more.
            purged: persistence id, first and last number of events that are known to have been
                published before their owner deleted them.
            kept: from which number on they have kept their events; below it their owner has deleted
                them.
        """
        self._insert(_EXPLAIN, rows)
        self._insert(_EXPLAIN_PURGED, purged)
        self._insert("INSERT OR REPLACE INTO kept VALUES (?, ?)", kept)

    def lost(self) -> Iterator[LostRecord]:
        """Records whose events are not in the journal, by entity and number."""
        self._keep_judged()
        return map(LostRecord._make, self._select(_LOST))

    def _keep_judged(self) -> None:
        self._insert(_JUDGE, self._judged)
        self._judged.clear()
