"""Read and number the rows of an outbox table whose events the relay takes from a log.

The table, the cursors, the log and the topics are read in this order. So a row that is in none of
the others has lost its record, or is older than the journal's start. It gets a substitute number.
"""

import pickle
from collections.abc import Collection, Iterator
from contextlib import closing

from bridge.core.model.numbering import last_number
from bridge.core.model.rows import JournalRow, persistence_id_bytes, with_fields
from bridge.errors import OperatorError
from bridge.journals.registry import open_outbox_table
from bridge.ops.audit.event_numbers import EventNumbers
from bridge.ops.audit.journal_rows import rows_from
from bridge.ops.audit.journal_topics import journal_topics
from bridge.ops.audit.progress import ProgressCallback
from bridge.ops.context import JournalContext

__all__ = ["LoggedRows"]

_FIRST_RELAY_NUMBER = 10**15
"""A relay counts from the time of `bridge init` in microseconds. Substitutes count from 1."""


class LoggedRows(EventNumbers):
    """Holds the table's rows on disk until their numbers are known.

    Attributes:
        unordered: the rows that were left out: they have no record, no rising id and no time.
    """

    def __init__(self, context: JournalContext) -> None:
        super().__init__(context)
        self._rows("CREATE TABLE pages (rows BLOB)")
        self._rows("CREATE INDEX known_number ON known (number)")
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

    def pages(self) -> Iterator[list[JournalRow]]:
        """Yield the rows with their numbers, in the table's order."""
        for (stored,) in self._select("SELECT rows FROM pages ORDER BY rowid"):
            yield list(filter(None, map(self._numbered, pickle.loads(stored))))

    def _numbered(self, row: JournalRow) -> JournalRow | None:
        number = self.number_of(self.identity_of(row), row.tags, row.timestamp_ms)
        if number is None:
            return self._with_substitute(row)
        if number < _FIRST_RELAY_NUMBER:
            self._substitute = max(self._substitute, number)
        if not self._has_times and (time_ms := self._known_time(row, number)) is not None:
            return with_fields(row, sequence_nr=number, timestamp_ms=time_ms)
        return with_fields(row, sequence_nr=number)

    def _with_substitute(self, row: JournalRow) -> JournalRow | None:
        """Number the row after all earlier ones; raise if another event has that number."""
        if not any(row.place):
            self.unordered += self._names.routes(row.tags)
            return None
        self._substitute += 1
        if self._known_time(row, self._substitute) is not None:
            raise OperatorError(
                f"journal {self._context.name}: the topic has events that an earlier replay "
                "numbered otherwise, because rows were deleted since, or --key differed",
                "replay to a new topic, so that each key's order is kept",
                code="command-refused",
            )
        return with_fields(row, sequence_nr=self._substitute)

    def _known_time(self, row: JournalRow, number: int) -> int | None:
        query = "SELECT min(time) FROM known INDEXED BY known_number WHERE number = ? AND pid = ?"
        [(time_ms,)] = self._rows(query, (number, persistence_id_bytes(row.persistence_id)))
        return None if time_ms is None else int(time_ms)
