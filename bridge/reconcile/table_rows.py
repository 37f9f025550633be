"""Read and number the rows of an outbox table that the database has no sequence numbers for.

These are all rows if the relay reads a log. With the trigger, they are the rows that a poller has
marked, and those whose payload has changed, since the trigger knows a row by its digest.

The table, the cursors, the log and the topics are read in this order. So a row that is in none of
the others has lost its record, or is older than the journal's start. It gets a *substitute* number,
which sorts before its key's other events.
"""

import json
import pickle
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing
from itertools import groupby, pairwise
from typing import NamedTuple

from bridge.admin.context import JournalContext
from bridge.admin.progress import ProgressCallback
from bridge.core.compare.answer import Answer
from bridge.core.compare.order import OrderFacts, is_later
from bridge.core.model.cursor import Cursor
from bridge.core.model.numbering import last_number
from bridge.core.model.rows import (
    EncodedRowKey,
    JournalRow,
    persistence_id_bytes,
    persistence_id_text,
    with_fields,
)
from bridge.core.model.sharding import Shard
from bridge.errors import OperatorError
from bridge.journals.registry import open_outbox_table
from bridge.reconcile.event_numbers import EventNumbers, EventOrigin
from bridge.reconcile.journal_rows import rows_from, slowest_of
from bridge.reconcile.selection import RowSelection
from bridge.reconcile.topics import journal_topics

__all__ = ["TableRows"]

_SUBSTITUTES = 10**15
"""The count of substitute numbers. They lie just below the relay's numbers.

With a log, those start at the time of `bridge init` in microseconds, so substitutes count from 1.
The trigger counts from 1, so its substitutes are negative.
"""

# A row has a `reason` if it is not simply sent. All but `read_elsewhere` are counts of the report.
_TABLES = (
    "CREATE TABLE pages (rows BLOB, is_marked INTEGER)",
    """CREATE TABLE rows (
      position INTEGER PRIMARY KEY, pid BLOB, number INTEGER, is_marked INTEGER, tags TEXT,
      time INTEGER, is_selected INTEGER, reason TEXT)""",
    "CREATE TABLE expired (pid BLOB PRIMARY KEY)",
    "CREATE INDEX known_number ON known (number)",
)
# The keys whose relay's numbers only the target still has. A substitute would sort before those.
_NOTE_EXPIRED = """INSERT INTO expired
SELECT pid FROM known WHERE number >= ? GROUP BY pid HAVING min(topic IS ?)"""
_KEYS_WITH_SUBSTITUTES = """
SELECT position, pid, number, is_marked, tags, time FROM rows
WHERE is_selected AND (reason IS NULL OR reason LIKE 'unknown%')
  AND pid IN (SELECT pid FROM rows WHERE number IS NULL) ORDER BY pid, position
"""
_NOTE_UNKNOWN_ORDER = "UPDATE rows SET reason = 'unknown_order' WHERE position = ?"
_REPEATED = """
SELECT total(copies - 1) FROM (
  SELECT count(*) AS copies FROM rows
  WHERE is_selected AND number IS NOT NULL AND reason IS NULL GROUP BY pid, number)
"""


class _Row(NamedTuple):
    """A selected row; `position` is its place in the table's order."""

    position: int
    persistence_id: bytes
    number: int | None
    is_marked: bool
    tags: str
    time_ms: int | None


class TableRows(EventNumbers):
    """Holds the table's rows on disk until their numbers are known.

    Args:
        includes_marked: the rows that a poller has sent are wanted.
        sends_unknown: so are the rows whose order or identity is unknown.

    Attributes:
        rewritten: with the trigger, the unmarked rows that only their records have numbered.
    """

    def __init__(
        self,
        context: JournalContext,
        selection: RowSelection,
        *,
        includes_marked: bool,
        sends_unknown: bool,
    ) -> None:
        super().__init__(context)
        for statement in _TABLES:
            self._rows(statement)
        self._selection = selection
        self._includes_marked = includes_marked
        self._sends_unknown = sends_unknown
        self._reads_log = context.journal.is_outbox_from_log
        self._substitute = 0 if self._reads_log else -_SUBSTITUTES
        self._first_relayed = self._substitute + _SUBSTITUTES
        self._cursors: list[Cursor] = []
        self.rewritten = 0

    def load(self, target: str | None, progress: ProgressCallback, *, with_unmarked: bool) -> None:
        """Read the rows, and find their numbers. The target has those of earlier replays."""
        context = self._context
        if not self._read_table(progress, with_unmarked=with_unmarked):
            return
        cursors = self._cursors = [committed.cursor for committed in context.cursors()]
        self.add_rows(row for row, _ in rows_from(context, slowest_of(context, cursors)))
        self.add_published([*journal_topics(context), *filter(None, [target])])
        if target is not None:
            self._rows(_NOTE_EXPIRED, (self._first_relayed, target))
        stored = ((row, is_marked) for page, is_marked in self._stored_pages() for row in page)
        for row, is_marked in stored:
            self._match(row, is_marked=is_marked)
        rows = map(_Row._make, self._select(_KEYS_WITH_SUBSTITUTES))
        for _, of_key in groupby(rows, lambda row: row.persistence_id):
            self._check_order(list(of_key))

    def is_pending(self, key: EncodedRowKey) -> bool:
        """Return whether the relay may have had yet to publish an event when `load` ran."""
        pid, number = key
        query = (
            "SELECT 1 FROM known INDEXED BY known_number WHERE (pid, number, source) = (?, ?, ?)"
        )
        if not self._rows(query, (pid, number, EventOrigin.LOG)):
            return False
        # The log was read from the slowest shard's cursor. A trigger's copies show their own state.
        return not self._reads_log or not any(
            Shard(cursor.shard, cursor.shards).owns(persistence_id_text(pid))
            and number <= last_number(cursor.position)
            for cursor in self._cursors
        )

    def count(self, reason: str) -> int:
        """Count the selected rows that are ``marked_sent``, ``unknown_order`` or ``unknown_id``."""
        query = "SELECT count(*) FROM rows WHERE is_selected AND reason = ?"
        return int(self._rows(query, (reason,))[0][0])

    def count_repeated(self) -> int:
        """Count the selected rows that are the same event as another row."""
        return int(self._rows(_REPEATED)[0][0])

    def doubtful_keys(self, limit: int) -> list[str]:
        """Return some keys of the selected rows whose order or identity is unknown."""
        query = "SELECT DISTINCT pid FROM rows WHERE is_selected AND reason LIKE 'unknown%' LIMIT ?"
        return [pid.decode(errors="replace") for (pid,) in self._rows(query, (limit,))]

    def keys_of_unknown_ids(self) -> Iterator[EncodedRowKey]:
        """Yield the events that may or may not have a row."""
        return self._select("SELECT pid, number FROM rows WHERE reason = 'unknown_id'")

    def pages(self) -> Iterator[list[JournalRow]]:
        """Yield the wanted rows with their numbers, in the table's order."""
        matches = self._select("SELECT number, reason FROM rows ORDER BY position")
        for page, _ in self._stored_pages():
            yield [
                self._with_substitute(row) if number is None else self._with_number(row, number)
                for row, (number, reason) in zip(page, matches, strict=False)
                if self._is_wanted(reason)
            ]

    def _is_wanted(self, reason: str | None) -> bool:
        return reason is None or (self._sends_unknown and reason.startswith("unknown"))

    def _read_table(self, progress: ProgressCallback, *, with_unmarked: bool) -> bool:
        """Store the rows of the selected keys, the poller's first; return whether there are any."""
        context, done, stored = self._context, 0, 0
        limits = context.config.relay.page_limits.event
        marks = [True] if self._layout.sent else []
        if with_unmarked:
            marks.append(False)
        with closing(open_outbox_table(context.config, context.name)) as table:
            for is_marked in marks:
                for page in table.events(limits, marked=is_marked):
                    wanted = list(filter(self._selection.has_key, page))
                    self._rows("INSERT INTO pages VALUES (?, ?)", (pickle.dumps(wanted), is_marked))
                    done, stored = done + len(page), stored + len(wanted)
                    progress(f"listing {context.name}", done, 0)
        return stored > 0

    def _stored_pages(self) -> Iterator[tuple[list[JournalRow], bool]]:
        for stored, is_marked in self._select("SELECT * FROM pages ORDER BY rowid"):
            yield pickle.loads(stored), is_marked

    def _match(self, row: JournalRow, *, is_marked: bool) -> None:
        pid = persistence_id_bytes(row.persistence_id)
        time_ms = row.timestamp_ms if self._layout.timestamp else None
        answer, number, is_rewritten = self.match(pid, self.facts_of(row, time_ms), row.tags)
        has_topic = self._names.routes(row.tags)
        is_selected = self._selection.matches(row) and has_topic
        is_left_to_trigger = not (self._reads_log or is_marked)
        if is_left_to_trigger and is_rewritten:
            self.rewritten += 1
        reason = None
        if is_left_to_trigger and not is_rewritten:
            reason = "read_elsewhere"
        # A marked row that a relay has published is not the poller's.
        elif is_marked and has_topic and answer is not Answer.YES and not self._includes_marked:
            reason = "marked_sent"
        elif answer is Answer.UNKNOWN and is_selected:
            reason = "unknown_id"
        entry = pid, number, is_marked, json.dumps(row.tags), time_ms, is_selected, reason
        self._rows("INSERT INTO rows VALUES (NULL, ?, ?, ?, ?, ?, ?, ?)", entry)

    def _check_order(self, rows: Sequence[_Row]) -> None:
        """Note those of a key's rows whose substitutes may put them out of order.

        The rows before such a row count too, so that the rest is an unbroken end of the history.
        """
        unnumbered = [row for row in rows if row.number is None]
        if unnumbered and self._has_expired(unnumbered[0].persistence_id):
            raise self._numbered_otherwise()
        numbered = [row for row in rows if row.number is not None]
        relayed = [row for row in numbered if (row.number or 0) >= self._first_relayed]
        first_by_tags = {row.tags: row for row in reversed(relayed)}.values()
        doubtful = [row for before, row in pairwise(unnumbered) if not self._follows(row, before)]
        doubtful += [row for row in unnumbered if not self._precedes_all(row, first_by_tags)]
        last_doubt = max((row.position for row in doubtful), default=0)
        in_doubt = [row for row in unnumbered if row.position <= last_doubt]
        self._insert(_NOTE_UNKNOWN_ORDER, ((row.position,) for row in in_doubt))

        to_send = unnumbered if self._sends_unknown else unnumbered[len(in_doubt) :]
        replayed = [row for row in numbered if (row.number or 0) < self._first_relayed]
        if to_send and replayed and to_send[0].position < replayed[-1].position:
            raise self._numbered_otherwise()

    def _follows(self, row: _Row, before: _Row) -> bool:
        """The poller had sent its rows before the relay started."""
        return row.is_marked != before.is_marked or self._is_later(row, before) is Answer.YES

    def _precedes_all(self, row: _Row, relayed: Iterable[_Row]) -> bool:
        """Return whether a row without a record is earlier than rows that have one.

        Kafka deletes a key's older records first, but only within one topic.
        """
        if row.is_marked:  # the poller had sent it before the relay started
            return True
        for other in relayed:
            answer = self._is_later(row, other)
            if answer is Answer.YES or (answer is Answer.UNKNOWN and row.tags != other.tags):
                return False
        return True

    def _is_later(self, row: _Row, other: _Row) -> Answer:
        has_rising_id = bool(self._layout.id) and row.is_marked == other.is_marked
        return is_later(
            OrderFacts.of_listed(row.position, row.time_ms, has_rising_id=has_rising_id),
            OrderFacts.of_listed(other.position, other.time_ms, has_rising_id=has_rising_id),
        )

    def _with_number(self, row: JournalRow, number: int) -> JournalRow:
        if number < self._first_relayed:
            self._substitute = max(self._substitute, number)
        if not self._layout.timestamp and (time_ms := self._known_time(row, number)) is not None:
            return with_fields(row, sequence_nr=number, timestamp_ms=time_ms)
        return with_fields(row, sequence_nr=number)

    def _with_substitute(self, row: JournalRow) -> JournalRow:
        """Number the row after all earlier ones; raise if another event has that number."""
        self._substitute += 1
        has_expired = self._has_expired(persistence_id_bytes(row.persistence_id))
        if has_expired or self._known_time(row, self._substitute) is not None:
            raise self._numbered_otherwise()
        return with_fields(row, sequence_nr=self._substitute)

    def _has_expired(self, pid: bytes) -> bool:
        return bool(self._rows("SELECT 1 FROM expired WHERE pid = ?", (pid,)))

    def _numbered_otherwise(self) -> OperatorError:
        return OperatorError(
            f"journal {self._context.name}: the topic has events that an earlier replay numbered "
            "otherwise, because rows or records were deleted since, or the options differed",
            "replay to a new topic, so that each key's order is kept",
            code="command-refused",
        )

    def _known_time(self, row: JournalRow, number: int) -> int | None:
        query = "SELECT min(time) FROM known INDEXED BY known_number WHERE number = ? AND pid = ?"
        [(time_ms,)] = self._rows(query, (number, persistence_id_bytes(row.persistence_id)))
        return None if time_ms is None else int(time_ms)
