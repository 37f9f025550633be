"""The verify source of a journal whose relay numbers the events of a log.

Its rows do not show their numbers. Each gets the number under which its event id is pending in the
log, or is in a topic. The table, the cursors, the log and the topics are read in this order, so a
row without a number was lost, or is older than the journal's start.
"""

import json
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing

from bridge.admin.context import JournalContext
from bridge.core.compare.answer import Answer
from bridge.core.model.cursor import Cursor
from bridge.core.model.numbering import last_number
from bridge.core.model.positions import BackfillPosition
from bridge.core.model.rows import persistence_id_text
from bridge.journals.ports.verify import Numbers, RowState, SourceEvent, VerifySource, source_event
from bridge.journals.shared.verify.digests import RowContent
from bridge.reconcile.event_facts import event_id_facts
from bridge.reconcile.event_numbers import EventNumbers
from bridge.reconcile.journal_rows import rows_from, slowest_of
from bridge.reconcile.temp_database import TempDatabase
from bridge.reconcile.topics import journal_topics

__all__ = ["NumberedSource"]

_TABLES = """
CREATE TABLE rows (pid BLOB, event_id TEXT, event TEXT);
CREATE INDEX rows_by_entity ON rows (pid);
CREATE TABLE uncertain (pid BLOB, seq INTEGER, PRIMARY KEY (pid, seq)) WITHOUT ROWID;
"""
_UNKNOWN = -(2**62)
"""A row without a number gets this one minus its rowid, which no record has."""


class NumberedSource(TempDatabase):
    """A `VerifySource` over a copy of the keys and digests of a table's rows.

    Args:
        table: yields rows with an `event_id`, and a state that says whether they can be older
            than the start. It is closed.
        cursor: decides which numbers count as published.
    """

    has_outbox = False

    def __init__(self, context: JournalContext, table: VerifySource, cursor: Cursor | None) -> None:
        super().__init__(_TABLES)
        # Shards read a backfill independently, and the slowest one is not known.
        in_log = cursor is not None and not isinstance(cursor.position, BackfillPosition)
        self._published = last_number(cursor.position) if cursor and in_log else 0
        self._numbers = EventNumbers(context)
        with ExitStack() as on_failure:
            on_failure.callback(self.close)
            with closing(table):
                rows = ((row[0], row.event_id, _packed(row)) for row in table.rows())
                self._insert("INSERT INTO rows VALUES (?, ?, ?)", rows)
            self._has_started = self._find_numbers(context)
            on_failure.pop_all()

    def rows(self) -> Iterator[SourceEvent]:
        return (self._numbered(*row) for row in self._select("SELECT rowid, * FROM rows"))

    def rows_since(self, earlier: Cursor | None) -> Iterator[SourceEvent]:  # noqa: ARG002
        """Yield every row: none shows when it was committed."""
        return self.rows()

    def rows_of(self, entities: Sequence[bytes]) -> Iterator[SourceEvent]:
        for pid in entities:
            for row in self._rows("SELECT rowid, * FROM rows WHERE pid = ?", (pid,)):
                yield self._numbered(*row)

    def entities(self) -> Iterator[bytes]:
        return (pid for (pid,) in self._select("SELECT DISTINCT pid FROM rows"))

    def kept_from(self, entities: Sequence[bytes]) -> Iterator[tuple[bytes, int]]:
        """The application may have deleted any row."""
        return ((pid, 2**63 - 1) for pid in entities)

    def purged(self, entities: Sequence[bytes], *, with_rows: bool) -> Iterator[Numbers]:  # noqa: ARG002
        return iter(())

    def unnumbered_id(self, sequence_nr: int | None) -> str | None:
        """Return the event id of the row that has this in place of a number, if one does."""
        if sequence_nr is None or sequence_nr > _UNKNOWN:
            return None
        query = "SELECT event_id FROM rows WHERE rowid = ?"
        [(event_id,)] = self._rows(query, (_UNKNOWN - sequence_nr,))
        return str(event_id)

    def is_uncertain(self, persistence_id: bytes, sequence_nr: int) -> bool:
        """Return whether the row that has got this number may be another event with its id."""
        query = "SELECT 1 FROM uncertain WHERE pid = ? AND seq = ?"
        return bool(self._rows(query, (persistence_id, sequence_nr)))

    def close(self) -> None:
        self._numbers.close()
        super().close()

    def _find_numbers(self, context: JournalContext) -> bool:
        """Index the pending and the published events; return whether a relay has ever run."""
        if not self._rows("SELECT 1 FROM rows LIMIT 1"):
            return True
        cursors = [stored.cursor for stored in context.cursors()]
        if cursors:
            slowest = slowest_of(context, cursors)
            self._numbers.add_rows(row for row, _ in rows_from(context, slowest))
            self._numbers.add_published(journal_topics(context))
        return bool(cursors)

    def _numbered(self, rowid: int, pid: bytes, event_id: str, packed: str) -> SourceEvent:
        tags, state, content, digest, rising_id = json.loads(packed)
        tags = None if tags is None else tuple(tags)
        content = content and RowContent(*content)
        facts = event_id_facts(event_id)
        if content:
            facts = facts._replace(**content._asdict())
        answer, number, _ = self._numbers.match(pid, facts, tags or ())
        if answer is Answer.UNKNOWN:
            self._rows("INSERT OR IGNORE INTO uncertain VALUES (?, ?)", (pid, number))
        if number is not None:
            state = RowState.EXPECTED if number <= self._published else RowState.PENDING
        elif state == RowState.EXPECTED and not self._has_started:
            state = RowState.PENDING
        key = persistence_id_text(pid), _UNKNOWN - rowid if number is None else number
        row = source_event(key, tags, state, content)
        row.digest, row.rising_id = digest, rising_id
        return row


def _packed(row: SourceEvent) -> str:
    tags = row.tags if row.tags_known else None
    return json.dumps([tags, row.state, row.content, row.digest, row.rising_id])
