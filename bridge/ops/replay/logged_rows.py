"""Read and number the rows of an outbox table whose events the relay takes from a log.

The table, the cursors, the log and the topics are read in this order. So a row that is in none of
the others has lost its record, or is older than the journal's start. It gets a substitute number.
"""

import pickle
from collections.abc import Collection, Iterator
from contextlib import closing
from operator import attrgetter

from bridge.core.model.numbering import last_number
from bridge.core.model.rows import JournalRow, persistence_id_bytes, with_fields
from bridge.errors import OperatorError
from bridge.journals.registry import open_outbox_table
from bridge.ops.audit.event_numbers import EventNumbers
from bridge.ops.audit.journal_rows import rows_from
from bridge.ops.audit.progress import ProgressCallback
from bridge.ops.audit.topics import journal_topics
from bridge.ops.context import JournalContext

__all__ = ["LoggedRows"]

_FIRST_RELAY_NUMBER = 10**15
"""A relay counts from the time of `bridge init` in microseconds. Substitutes count from 1."""

_TABLES = (
    "CREATE TABLE pages (rows BLOB)",
    "CREATE TABLE expired (pid BLOB PRIMARY KEY)",
    "CREATE TABLE times (pid TEXT, time INT, rows INT, PRIMARY KEY (pid, time))",
    "CREATE INDEX ties ON times (pid, time) WHERE rows > 1",
    "CREATE INDEX known_number ON known (number)",
)
# The keys whose relay's numbers only the target still has. A substitute would sort before those.
_NOTE_EXPIRED = """INSERT INTO expired
SELECT pid FROM known WHERE number >= ? GROUP BY pid HAVING min(topic IS ?)"""
_COUNT_TIME = "INSERT INTO times VALUES (?, ?, 1) ON CONFLICT DO UPDATE SET rows = rows + 1"
_TIE_FOLLOWS = "SELECT 1 FROM times WHERE pid = ? AND time >= ? AND rows > 1 LIMIT 1"
_moment = attrgetter("persistence_id", "timestamp_ms")


class LoggedRows(EventNumbers):
    """Holds the table's rows on disk until their numbers are known.

    Attributes:
        unordered: the rows that were left out: neither a record, an id nor a time orders them.
    """

    def __init__(self, context: JournalContext) -> None:
        super().__init__(context)
        for statement in _TABLES:
            self._rows(statement)
        self._has_times = bool(context.journal.effective_layout.timestamp)
        self._substitute = 0
        self.unordered = 0

    def load(self, target: str, keys: Collection[str], progress: ProgressCallback) -> None:
        """Read the rows, of these keys if any. The target has the numbers of earlier replays."""
        context = self._context
        done = 0
        with closing(open_outbox_table(context.config, context.name)) as table:
            for page in table.events(context.config.relay.page_limits.event):
                wanted = [row for row in page if not keys or row.persistence_id in keys]
                self._rows("INSERT INTO pages VALUES (?)", (pickle.dumps(wanted),))
                done += len(page)
                progress(f"listing {context.name}", done, 0)
        cursors = (one.cursor for one in context.cursors())
        slowest = min(cursors, key=lambda cursor: last_number(cursor.position))
        self.add_rows(row for row, _ in rows_from(context, slowest))
        self.add_published([*journal_topics(context), target])
        self._rows(_NOTE_EXPIRED, (_FIRST_RELAY_NUMBER, target))

    def pages(self) -> Iterator[list[JournalRow]]:
        """Yield the rows with their numbers, in the table's order."""
        journal = self._context.journal
        # There, rows with the same time come in the order of a key that may be random.
        if journal.database == "mysql" and not journal.effective_layout.id:
            for page in self._stored_pages():
                self._insert(_COUNT_TIME, [_moment(r) for r in page if self._number(r) is None])
        for page in self._stored_pages():
            yield list(filter(None, map(self._numbered, page)))

    def _stored_pages(self) -> Iterator[list[JournalRow]]:
        for (stored,) in self._select("SELECT rows FROM pages ORDER BY rowid"):
            yield pickle.loads(stored)

    def _number(self, row: JournalRow) -> int | None:
        return self.number_of(self.identity_of(row), row.tags, row.timestamp_ms)

    def _numbered(self, row: JournalRow) -> JournalRow | None:
        number = self._number(row)
        if number is None:
            return self._with_substitute(row)
        if number < _FIRST_RELAY_NUMBER:
            self._substitute = max(self._substitute, number)
        if not self._has_times and (time_ms := self._known_time(row, number)) is not None:
            return with_fields(row, sequence_nr=number, timestamp_ms=time_ms)
        return with_fields(row, sequence_nr=number)

    def _with_substitute(self, row: JournalRow) -> JournalRow | None:
        """Number the row after all earlier ones; raise if another event has that number."""
        if not any(row.place) or self._rows(_TIE_FOLLOWS, _moment(row)):
            self.unordered += self._names.routes(row.tags)
            return None
        self._substitute += 1
        pid = persistence_id_bytes(row.persistence_id)
        has_expired = self._rows("SELECT 1 FROM expired WHERE pid = ?", (pid,))
        if has_expired or self._known_time(row, self._substitute) is not None:
            raise OperatorError(
                f"journal {self._context.name}: the topic has events that an earlier replay "
                "numbered otherwise, because rows or records were deleted since, or --key differed",
                "replay to a new topic, so that each key's order is kept",
                code="command-refused",
            )
        return with_fields(row, sequence_nr=self._substitute)

    def _known_time(self, row: JournalRow, number: int) -> int | None:
        query = "SELECT min(time) FROM known INDEXED BY known_number WHERE number = ? AND pid = ?"
        [(time_ms,)] = self._rows(query, (number, persistence_id_bytes(row.persistence_id)))
        return None if time_ms is None else int(time_ms)
