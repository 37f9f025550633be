"""Read and number the rows of an outbox table that the database has no sequence numbers for.

These are all rows if the relay reads a log. With the trigger, they are the rows that a poller has
marked, and those whose payload has changed, since the trigger knows a row by its digest.

The table, the cursors, the log and the topics are read in this order. So a row that is in none of
the others has lost its record, or is older than the journal's start. It gets a *substitute* number,
which sorts before its key's other events. If it may be later than one of those, and is wanted all
the same, it gets a free number after that event's.
"""

import json
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing
from functools import lru_cache
from itertools import groupby, pairwise
from typing import NamedTuple

from bridge.admin.context import JournalContext
from bridge.admin.progress import ProgressCallback
from bridge.core.compare.answer import Answer
from bridge.core.compare.order import OrderFacts, is_later
from bridge.core.model.rows import (
    EncodedRowKey,
    JournalRow,
    new_row,
    persistence_id_bytes,
    with_fields,
)
from bridge.errors import OperatorError
from bridge.journals.registry import open_outbox_table
from bridge.reconcile.index import IS_PRESENT, NO_TOPIC, Index, Origin, Pairing
from bridge.reconcile.loading import CONTENT_COLUMNS, ID_COLUMNS, IndexLoader
from bridge.reconcile.matchers.event_id import Scope, match_by_event_id
from bridge.reconcile.resend import pack_rows, unpack_rows
from bridge.reconcile.selection import RowSelection

__all__ = ["TableRows"]

_SUBSTITUTES = 10**15
"""The count of substitute numbers. They lie just below the relay's numbers.

With a log, those start at the time of `bridge init` in microseconds, so substitutes count from 1.
The trigger counts from 1, so its substitutes are negative. They stay so after a switch to the log,
while a topic shows the trigger's numbers or such substitutes.
"""

_FROM_TRIGGER = f"sequence_nr < {_SUBSTITUTES} AND (topic IS NOT ? OR sequence_nr <= 0)"

# A row has a `reason` if it is not simply sent. All but `read_elsewhere` are counts of the report.
_TABLES = (
    "CREATE TABLE pages (rows BLOB)",
    """CREATE TABLE numbered (
      position INTEGER PRIMARY KEY, pid BLOB, number INTEGER, is_marked INTEGER, tags TEXT,
      time INTEGER, is_selected INTEGER, reason TEXT, record_time INTEGER)""",
    "CREATE TABLE expired (pid BLOB PRIMARY KEY)",
)
_ROW_COLUMNS = f"topic, pid, tags, state, {CONTENT_COLUMNS}, {ID_COLUMNS}"
"""In the index, `state` says whether a row is selected."""

# The trigger's copy stands for an unmarked row, unless that has changed since. A marked row that a
# relay has published is not the poller's.
_NUMBER = f"""
INSERT INTO numbered
SELECT rows.rowid, rows.pid, records.sequence_nr, rows.rowid <= ?1, tags, rows.time_ms, rows.state,
  CASE WHEN ?2 AND rows.rowid > ?1 AND (rows.payload != records.payload) IS NOT true
         THEN 'read_elsewhere'
       WHEN ?3 AND rows.rowid <= ?1 AND rows.topic != '{NO_TOPIC}' AND NOT {IS_PRESENT}
         THEN 'marked_sent'
       WHEN rows.state AND pairing = {Pairing.UNKNOWN:d} THEN 'unknown_id' END,
  records.time_ms
FROM rows LEFT JOIN records ON records.rowid = record
"""
_REWRITTEN = "NOT is_marked AND reason IS NOT 'read_elsewhere'"

# The keys whose relay's numbers only the target still has. A substitute would sort before those.
_NOTE_EXPIRED = """INSERT INTO expired
SELECT pid FROM records WHERE sequence_nr >= ? GROUP BY pid HAVING min(topic IS ?)"""
_KEYS_WITH_SUBSTITUTES = """
SELECT position, pid, number, is_marked, tags, time FROM numbered
WHERE is_selected AND (reason IS NULL OR reason LIKE 'unknown%')
  AND pid IN (SELECT pid FROM numbered WHERE number IS NULL) ORDER BY pid, position
"""
_NOTE_UNKNOWN_ORDER = "UPDATE numbered SET reason = 'unknown_order' WHERE position = ?"
_NOTE_NUMBER = "UPDATE numbered SET number = ? WHERE position = ?"
_LEFT_TO_WORKERS = f"origin IN ({Origin.LATER:d}, {Origin.LOG:d}, {Origin.DEAD_LETTER:d})"
_REPEATED = """
SELECT total(copies - 1) FROM (
  SELECT count(*) AS copies FROM numbered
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


class TableRows:
    """Holds the table's rows in an index until their numbers are known.

    Args:
        includes_marked: the rows that a poller has sent are wanted.
        sends_unknown: so are the rows whose order or identity is unknown.
    """

    def __init__(
        self,
        context: JournalContext,
        index: Index,
        selection: RowSelection,
        *,
        includes_marked: bool,
        sends_unknown: bool,
    ) -> None:
        for statement in _TABLES:
            index.execute(statement)
        self._context = context
        self._index = index
        self._loader = IndexLoader(context, index)
        self._layout = context.journal.effective_layout
        self._selection = selection
        self._includes_marked = includes_marked
        self._sends_unknown = sends_unknown
        self._reads_log = context.journal.capabilities.reads_log
        self._substitute = -_SUBSTITUTES
        self._first_relayed = 0
        self._as_json = lru_cache(json.dumps)
        self._marked_rows = 0

    def read(self, progress: ProgressCallback, *, with_unmarked: bool) -> bool:
        """Store the rows of the selected keys, the poller's first; return whether there are any."""
        context, done = self._context, 0
        limits = context.config.relay.page_limits.event
        marks = [True] if self._layout.sent else []
        if with_unmarked:
            marks.append(False)
        with closing(open_outbox_table(context.config, context.name)) as table:
            for is_marked in marks:
                for page in table.events(limits, marked=is_marked):
                    wanted = list(filter(self._selection.has_key, page))
                    self._index.execute("INSERT INTO pages VALUES (?)", pack_rows(wanted))
                    self._index.add("rows", _ROW_COLUMNS, map(self._entry, wanted))
                    self._marked_rows += len(wanted) if is_marked else 0
                    done += len(page)
                    progress(f"listing {context.name}", done, 0)
        return self._index.has("rows", "true")

    def find_numbers(self, target: str | None, last_published: int) -> None:
        """Match the rows with the index's events.

        Args:
            target: has the events of earlier replays; None in a rebuild.
            last_published: no future event gets this number or a lower one.
        """
        index = self._index
        if self._reads_log and not index.has("records", _FROM_TRIGGER, target):
            self._substitute, self._first_relayed = 0, _SUBSTITUTES

        match_by_event_id(index, Scope.NUMBERED)
        index.execute(_NUMBER, self._marked_rows, not self._reads_log, not self._includes_marked)
        if not index.has("numbered", "number IS NULL"):
            return
        index.sort("records", "pid, sequence_nr")
        if target is not None:
            index.execute(_NOTE_EXPIRED, self._first_relayed, target)
        rows = map(_Row._make, index.select(_KEYS_WITH_SUBSTITUTES))
        for _, group in groupby(rows, lambda row: row.persistence_id):
            of_key = list(group)
            self._check_order(of_key)
            if self._sends_unknown:
                places = self._later_places(of_key, last_published, is_rebuild=target is None)
                index.execute_each(_NOTE_NUMBER, list(places))

    def count(self, reason: str) -> int:
        """Count the selected rows that are ``marked_sent``, ``unknown_order`` or ``unknown_id``."""
        return self._index.count("numbered", "is_selected AND reason = ?", reason)

    def count_rewritten(self) -> int:
        """With the trigger, count the unmarked rows that only their records have numbered."""
        return 0 if self._reads_log else self._index.count("numbered", _REWRITTEN)

    def count_repeated(self) -> int:
        """Count the selected rows that are the same event as another row."""
        [(count,)] = self._index.select(_REPEATED)
        return int(count)

    def count_marked(self, topic: str) -> int:
        """Count a topic's marked rows, selected or not."""
        by_tags = self._index.select(
            "SELECT tags, count(*) FROM numbered WHERE is_marked GROUP BY 1"
        )
        topics_of = self._context.names.of_tags
        return sum(count for tags, count in by_tags if topic in topics_of(tuple(json.loads(tags))))

    def doubtful_keys(self, limit: int) -> list[str]:
        """Return some keys of the selected rows whose order or identity is unknown."""
        query = "SELECT DISTINCT pid FROM numbered WHERE is_selected AND reason LIKE 'unknown%'"
        found = self._index.select(f"{query} LIMIT ?", limit)
        return [pid.decode(errors="replace") for (pid,) in found]

    def keys_of_unknown_ids(self) -> Iterator[EncodedRowKey]:
        """Yield the events that may or may not have a row."""
        return self._index.select("SELECT pid, number FROM numbered WHERE reason = 'unknown_id'")

    def pages(self) -> Iterator[list[JournalRow]]:
        """Yield the wanted rows with their numbers, in the table's order."""
        matches = self._index.select(
            "SELECT number, record_time, reason FROM numbered ORDER BY position"
        )
        for (packed,) in self._index.select("SELECT rows FROM pages ORDER BY rowid"):
            yield [
                self._with_number(row, number, time_ms)
                for row, (number, time_ms, reason) in zip(
                    unpack_rows(packed), matches, strict=False
                )
                if reason is None or (self._sends_unknown and reason.startswith("unknown"))
            ]

    def _entry(self, row: JournalRow) -> tuple[object, ...]:
        topics = self._context.names.of_tags(row.tags)
        is_selected = self._selection.matches(row) and bool(topics)
        return (
            topics[0] if topics else NO_TOPIC,
            persistence_id_bytes(row.persistence_id),
            self._as_json(row.tags),
            int(is_selected),
            *self._loader.content_of(row, row.timestamp_ms if self._layout.timestamp else None),
            *self._loader.event_id_of(row),
        )

    def _check_order(self, rows: Sequence[_Row]) -> None:
        """Note those of a key's rows whose substitutes may put them out of order.

        The rows before such a row count too, so that the rest is an unbroken end of the history.
        """
        unnumbered = [row for row in rows if row.number is None]
        if unnumbered and self._has_expired(unnumbered[0].persistence_id):
            raise self._numbered_otherwise()
        numbered = [row for row in rows if row.number is not None]
        first_by_tags = self._first_relayed_by_tags(rows)
        doubtful = [row for before, row in pairwise(unnumbered) if not self._follows(row, before)]
        doubtful += [row for row in unnumbered if not self._precedes_all(row, first_by_tags)]
        last_doubt = max((row.position for row in doubtful), default=0)
        in_doubt = [row for row in unnumbered if row.position <= last_doubt]
        self._index.execute_each(_NOTE_UNKNOWN_ORDER, ((row.position,) for row in in_doubt))

        to_send = unnumbered if self._sends_unknown else unnumbered[len(in_doubt) :]
        replayed = [row for row in numbered if (row.number or 0) < self._first_relayed]
        if to_send and replayed and to_send[0].position < replayed[-1].position:
            raise self._numbered_otherwise()

    def _later_places(
        self, rows: Sequence[_Row], last_published: int, *, is_rebuild: bool
    ) -> Iterator[tuple[int, int]]:
        """Yield a number and the position for a key's rows that the table lists after relayed ones.

        The log's numbers count all keys' events. So if the table's order is that of the commits,
        the numbers after the preceding row's are free. If not, the row keeps its substitute.
        """
        first_by_tags = self._first_relayed_by_tags(rows)
        number = 0
        for row in rows:
            if self._is_relayed(row):
                number = max(number, row.number or 0)
            if row.number is not None or not number or self._precedes_all(row, first_by_tags):
                continue
            event = row.persistence_id, number + 1
            if number >= last_published or self._is_taken(*event):
                continue

            # A worker would take an event below the last applied number for a duplicate.
            overtakes = f"pid = ? AND sequence_nr < ? AND {_LEFT_TO_WORKERS}"
            if is_rebuild and self._index.has("records", overtakes, *event):
                continue
            number += 1
            yield number, row.position

    def _is_relayed(self, row: _Row) -> bool:
        return row.number is not None and row.number >= self._first_relayed

    def _first_relayed_by_tags(self, rows: Sequence[_Row]) -> Iterable[_Row]:
        return {row.tags: row for row in reversed(rows) if self._is_relayed(row)}.values()

    def _follows(self, row: _Row, before: _Row) -> bool:
        is_after_poller = self._is_pollers(before) and not row.is_marked
        return is_after_poller or self._is_later(row, before) is Answer.YES

    def _is_pollers(self, row: _Row) -> bool:
        """Return whether a row was surely sent before the relay started, which may mark too."""
        return row.is_marked and not self._context.journal.mark_sent

    def _precedes_all(self, row: _Row, relayed: Iterable[_Row]) -> bool:
        """Return whether a row without a record is earlier than rows that have one.

        Kafka deletes a key's older records first, but only within one topic.
        """
        if self._is_pollers(row):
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

    def _with_number(self, row: JournalRow, number: int | None, time_ms: int | None) -> JournalRow:
        """Without a time column, the row also gets the time of its record."""
        if number is None:
            number = self._next_substitute(persistence_id_bytes(row.persistence_id))
        elif number < self._first_relayed:
            self._substitute = max(self._substitute, number)
        if self._layout.timestamp or time_ms is None:
            time_ms = row.timestamp_ms
        if type(row) is JournalRow:  # three times as fast
            return new_row((row.persistence_id, number, row.payload, row.tags, time_ms, *row[5:]))
        return with_fields(row, sequence_nr=number, timestamp_ms=time_ms)

    def _next_substitute(self, pid: bytes) -> int:
        """Return a number above all earlier ones; raise if another event of the key has it."""
        self._substitute += 1
        if self._is_taken(pid, self._substitute) or self._has_expired(pid):
            raise self._numbered_otherwise()
        return self._substitute

    def _is_taken(self, pid: bytes, number: int) -> bool:
        return self._index.has("records", "pid = ? AND sequence_nr = ?", pid, number)

    def _has_expired(self, pid: bytes) -> bool:
        return self._index.has("expired", "pid = ?", pid)

    def _numbered_otherwise(self) -> OperatorError:
        return OperatorError(
            f"journal {self._context.name}: the topic has events that an earlier replay numbered "
            "otherwise, because rows or records were deleted since, or the options differed",
            "replay to a new topic, so that each key's order is kept",
            code="command-refused",
        )
