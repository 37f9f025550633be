"""Find out whose the records are that other producers wrote after a cut-over.

A record with the id of one of the journal's events is the connector's; any other is from another
service. Each event since `bridge init` was left to the connector, or is after the cursor, or has a
record or a dead letter. These are read after the records in question and in this order, so an event
that a running relay publishes meanwhile is not missed.
"""

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import groupby, islice

from bridge.admin.context import JournalContext
from bridge.admin.progress import ProgressCallback, no_progress
from bridge.core.model.cursor import Cursor
from bridge.envelope.cut_over import CutOver
from bridge.errors import OperatorError
from bridge.kafka.consume.ranges import OffsetRanges
from bridge.reconcile.journal_rows import event_id_of, id_column, id_header, rows_from, slowest_of
from bridge.reconcile.temp_database import TempDatabase
from bridge.reconcile.topics import TopicRecord, read_records

__all__ = ["read_journal_records"]

_TABLES = """
CREATE TABLE later (topic TEXT, part INTEGER, off INTEGER, key BLOB, problem TEXT, id INTEGER);
CREATE TABLE ids (id INTEGER PRIMARY KEY);
"""
_IS_OURS = "id IN (SELECT id FROM ids)"
_BATCH = 5_000
_ATTEMPTS = 5
"""Reads of the journal, which fail if a relay has purged the rows after the cursor meanwhile."""


def read_journal_records(
    context: JournalContext,
    cut_over: CutOver | None,
    spans: OffsetRanges,
    *,
    wants: Callable[[str, int, bytes | None], bool] | None = None,
    progress: ProgressCallback = no_progress,
    parts: bool = False,
    start: Cursor | None = None,
) -> Iterator[TopicRecord]:
    """Like `read_records`, but the connector's records from after a cut-over are not foreign.

    Args:
        start: read the journal from here instead of from the committed cursors.

    Raises:
        BridgeError: the database or the brokers cannot be read.
    """
    read = partial(read_records, context.brokers.settings, spans, wants, progress, parts=parts)
    if cut_over is None:
        yield from read()
        return
    records = read(id_header=id_header(context), source=context.source)
    with _LaterRecords(context, cut_over, spans, start) as later:
        yield from later.classified(records)


class _LaterRecords(TempDatabase):
    """Holds records back until the journal's event ids are known."""

    def __init__(
        self,
        context: JournalContext,
        cut_over: CutOver,
        spans: OffsetRanges,
        start: Cursor | None,
    ) -> None:
        super().__init__(_TABLES)
        self._context = context
        self._cut_over = cut_over
        self._spans = spans
        self._start = start

    def classified(self, records: Iterable[TopicRecord]) -> Iterator[TopicRecord]:
        for is_doubtful, group in groupby(records, self._is_doubtful):
            while batch := list(islice(group, _BATCH)):
                if is_doubtful:
                    rows = ((*record[:4], record.problem, record.event_id) for record in batch)
                    self._insert("INSERT INTO later VALUES (?, ?, ?, ?, ?, ?)", rows)
                else:
                    self._add_ids(record.event_id for record in batch if not record.is_foreign)
                    yield from batch
        for add in (self._add_left, self._add_unpublished, self._add_published):
            if self._rows(f"SELECT 1 FROM later WHERE NOT {_IS_OURS} LIMIT 1"):
                add()
        found = self._select(f"SELECT *, NOT {_IS_OURS} FROM later")
        for topic, partition, offset, key, problem, id_, foreign in found:
            yield TopicRecord(
                topic, partition, offset, key, None, 0, problem, event_id=id_, is_foreign=foreign
            )

    def _is_doubtful(self, record: TopicRecord) -> bool:
        has_id = record.is_foreign and record.event_id is not None
        return has_id and record.offset >= self._cut_over.end(record.topic, record.partition)

    def _add_ids(self, ids: Iterable[int | None]) -> None:
        rows = ((event_id,) for event_id in ids if event_id is not None)
        self._insert("INSERT OR IGNORE INTO ids VALUES (?)", rows)

    def _add_left(self) -> None:
        self._add_ids(event.event_id for event in self._cut_over.events())

    def _add_unpublished(self) -> None:
        column, cursor = id_column(self._context), self._cursor()
        for attempts_left in reversed(range(_ATTEMPTS)):
            try:
                rows = rows_from(self._context, cursor) if cursor else ()
                self._add_ids(event_id_of(row, column) for row, _ in rows)
            except OperatorError:
                failed, cursor = cursor, self._cursor()
                if cursor == failed or not attempts_left:
                    raise
            else:
                return

    def _cursor(self) -> Cursor | None:
        if self._start is not None:
            return self._start
        cursors = [stored.cursor for stored in self._context.cursors()]
        return slowest_of(self._context, cursors) if cursors else None

    def _add_published(self) -> None:
        """Add the relay's records above the spans, and all dead letters."""
        settings, letters = self._context.brokers.settings, self._context.dead_letter_topic
        for names, header in (
            ({topic for topic, _ in self._spans}, id_header(self._context)),
            ({letters}, id_column(self._context)),
        ):
            spans = {
                at: (max(begin, self._spans.get(at, (0, 0))[1]), end)
                for at, (begin, end) in self._context.whole_topics(names).items()
                if at in self._spans or at[0] == letters
            }
            found = read_records(settings, spans, id_header=header, source=self._context.source)
            self._add_ids(record.event_id for record in found if not record.is_foreign)
