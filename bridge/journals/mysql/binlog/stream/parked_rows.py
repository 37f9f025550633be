"""Keep the named columns for the copies of parked events, and make events of them again.

A copy goes through the same evaluator as a row of the log, so a replay obeys the present `columns`.
Of the other columns it has only the names. Each query has its own session: the reader may be
prefetching.

A row that is too large to copy gets a reference, and is fetched again. The reference has the row's
digest, so a replay never takes a row that has replaced it.
"""

import zlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from io import BytesIO
from typing import Any

from bridge.core.model.limits import STAND_IN_PREFIX
from bridge.core.model.paging import PageLimits
from bridge.core.model.rows import (
    JournalRow,
    Original,
    UnreadableRow,
    original_of,
    persistence_id_bytes,
)
from bridge.journals.log.parked_rows import (
    BACKFILL_BYTES,
    as_bytes,
    as_string,
    event_ids,
    remapped,
    unfit,
)
from bridge.journals.mysql.binlog.events.rows import RowForm, absent_column
from bridge.journals.mysql.binlog.events.table_map import ColumnKind, LoggedColumn
from bridge.journals.mysql.binlog.events.values import Value, skipper, value_reader
from bridge.journals.mysql.binlog.stream.committed_rows import CommittedRows
from bridge.journals.mysql.binlog.stream.conversion import RowEvaluator
from bridge.journals.mysql.db.catalog import BINARY_TYPES, INTEGER_TYPES, MysqlColumn, columns
from bridge.journals.mysql.db.column_sql import RowExpressions
from bridge.journals.mysql.db.row_fetcher import decoded, reading_statements
from bridge.journals.mysql.db.session import MysqlSession, connect
from bridge.journals.mysql.db.statements import load
from bridge.journals.mysql.db.table import MysqlTable, quoted
from bridge.journals.shared.rows.page_builder import Content, take_page
from bridge.journals.shared.rows.raw import RawFields
from bridge.layouts import Layout

__all__ = ["BinlogOriginals", "logged_originals"]

_FORMAT = "mysql-1"
"""The version of an `Original`. A copy with another one is replayed as it was mapped."""

_BLOCK_ROWS = 100

_Pair = tuple[LoggedColumn, Value]
_REFERENCE_FORMAT = "mysql-reference-1"
_GONE = "its row was too large to copy, and the table no longer has it with these `columns`"

_Originals = Callable[[Sequence[JournalRow]], Mapping[int, Original]]


def logged_originals(
    layout: Layout, found: Sequence[CommittedRows], events: Sequence[JournalRow]
) -> Mapping[int, Original]:
    """Return the originals of some numbered events of a page, whose rows are `found`."""
    images = {
        place: (rows.form.all_columns, image)
        for rows in found
        for place, image in zip(rows.places, rows.images, strict=True)
    }
    originals = {}
    for event in events:
        logged, image = images[event.place[:2]]
        if image is not None:
            originals[event.sequence_nr] = _encoded(list(_decoded_image(logged, image)), layout)
    return originals


class BinlogOriginals:
    """The queries for the originals of one journal; any thread may use it."""

    def __init__(self, url: str, table: MysqlTable, limits: PageLimits) -> None:
        self._url = url
        self._table = table
        self._limits = limits

    def of_backfill(self, events: Sequence[JournalRow]) -> Mapping[int, Original]:
        """Return the originals of those events of the backfill whose rows are still there."""
        return self.with_references(self._listed_rows, events)

    def _listed_rows(self, events: Sequence[JournalRow]) -> Mapping[int, Original]:
        originals, room = {}, BACKFILL_BYTES
        with self._connect("mapping") as session:
            found = columns(session, self._table.table)
            described = [_described(name, column) for name, column in found.items()]
            row = RowExpressions(self._table.layout, found, "raw", copied=False)
            ids = ", ".join(
                f"x'{event_id.encode().hex()}'"
                for event_id in event_ids(self._table.layout, events)
            )
            statement = reading_statements(session, self._table).get(
                "parked_rows",
                "listed_rows",
                selected=", ".join(map(_selected, described)),
                key=row.listed_key,
                wanted=f"CAST({row.event_id} AS BINARY) IN ({ids})" if ids else "TRUE",
                numbers=", ".join(str(event.sequence_nr) for event in events),
            )
            for block in session.blocks(statement, _BLOCK_ROWS):
                for number, *values in block:
                    if (room := room - _size(values)) >= 0:
                        pairs = list(zip(described, values, strict=True))
                        originals[number] = _encoded(pairs, self._table.layout)
        return originals

    def with_references(
        self, copied: _Originals, events: Sequence[JournalRow]
    ) -> Mapping[int, Original]:
        """Return the originals of `copied`, and references for the oversized rows that it lacks."""
        partial = [
            event for event in events if isinstance(event, UnreadableRow) and event.is_partial
        ]
        huge = {event.sequence_nr for event in partial if event.payload_bytes > BACKFILL_BYTES}
        others = [event for event in events if event.sequence_nr not in huge]
        found = dict(copied(others)) if others else {}
        if lacking := [event for event in partial if event.sequence_nr not in found]:
            with self._connect("finding") as session:
                for event in lacking:
                    if reference := self._reference(session, event):
                        found[event.sequence_nr] = reference
        return found

    def remap(self, copies: Sequence[JournalRow]) -> Sequence[JournalRow]:
        """Return an event for each copy, by the present `columns` if the copy has its original."""
        return self._fetch_referenced(self._remap_whole(copies))

    def _remap_whole(self, copies: Sequence[JournalRow]) -> Sequence[JournalRow]:
        rows = [_decoded(original_of(copy)) for copy in copies]
        if not any(rows):
            return copies
        with self._connect("mapping") as session:
            evaluator = RowEvaluator(session, self._table, self._limits)
            now = columns(session, self._table.table)
            for copy, row in zip(copies, rows, strict=True):
                omitted = (original_of(copy) or {}).get("omitted", ())
                had = {*omitted, *(column.name for column, _ in row)}
                if row and had <= now.keys():  # none was renamed
                    known = {name.lower() for name in had}
                    added = (n for n in self._table.layout.addable if n.lower() not in known)
                    row[:0] = [(absent_column(name), None) for name in added]
            pairs = zip(copies, rows, strict=True)
            return [self._event(evaluator, copy, row) if row else copy for copy, row in pairs]

    def _event(self, evaluator: RowEvaluator, copy: JournalRow, row: Sequence[_Pair]) -> JournalRow:
        by_name = {pair[0].name.lower(): pair for pair in row}
        names = dict.fromkeys(name.lower() for name in self._table.layout.names)
        if lacking := [name for name in names if name not in by_name]:
            return unfit(copy, f"its copy has no column {lacking[0]}")
        read, values = zip(*map(by_name.__getitem__, names), strict=True)
        committed = CommittedRows(
            RowForm(read),
            values=[[value] for value in values],
            sizes=[_size(values)],
            images=[None],
            committed_ms=[copy.timestamp_ms],
            preceding=[""],
            numbers=[0],
        )
        return remapped(copy, evaluator.events([committed], None))

    def _fetch_referenced(self, copies: Sequence[JournalRow]) -> Sequence[JournalRow]:
        """Replace each copy that has a reference by the event of that row."""
        found = {at: original_of(copy) or {} for at, copy in enumerate(copies)}
        references = {
            at: row for at, row in found.items() if row.get("format") == _REFERENCE_FORMAT
        }
        events = list(copies)
        if references:
            with self._connect("finding") as session:
                for at, reference in references.items():
                    events[at] = self._referenced_event(session, copies[at], reference)
        return events

    def _reference(self, session: MysqlSession, event: JournalRow) -> Original | None:
        """Return None unless exactly one row has the event's id, key and time."""
        if not (ids := event_ids(self._table.layout, [event])):
            return None
        params = {
            "id": ids[0],
            "entity": persistence_id_bytes(event.persistence_id),
            "any_entity": event.persistence_id.startswith(STAND_IN_PREFIX),
            "time": event.timestamp_ms,
        }
        found = session.rows(self._statement(session, "find"), params)
        if len(found) != 1:
            return None
        return {"format": _REFERENCE_FORMAT, "id": ids[0], "key": found[0][0]}

    def _referenced_event(
        self, session: MysqlSession, copy: JournalRow, reference: Original
    ) -> JournalRow:
        table, limits = self._table, self._limits.event
        params = {"payload_limit": limits.payload_bytes, "text_limit": limits.metadata_bytes}
        if not (found := session.rows(self._statement(session, "fetch"), {**reference, **params})):
            return unfit(copy, _GONE)
        [(pid, time, payload_bytes, text_bytes, payload, *texts)] = found
        content = Content(int(payload_bytes), int(text_bytes), payload, *map(decoded, texts))
        time = time if table.layout.timestamp else copy.timestamp_ms
        raw = RawFields(decoded(pid), 0, timestamp_ms=time)
        return remapped(copy, take_page([raw], table.row_maker, lambda _: content, self._limits)[0])

    def _statement(self, session: MysqlSession, name: str) -> str:
        layout, found = self._table.layout, columns(session, self._table.table)
        row = RowExpressions(layout, found, "raw", copied=False)
        has_id = f"CONVERT({row.event_id} USING binary) = CONVERT(%(id)s USING binary)"
        identity = layout.identity or ""
        if identity in found and found[identity].kind not in {*BINARY_TYPES, "bit"}:
            has_id += f" AND {row.column(identity)} = %(id)s"  # so that an index is used
        return load("oversized_rows", name).format(
            journal_table=quoted(self._table.table),
            content=load("read", "content").format(tags="tags", content_type="NULL"),
            has_id=has_id,
            has_time=f"{row.event_time} = %(time)s" if layout.timestamp else "TRUE",
            key=row.listed_key,
            persistence_id=row.persistence_id,
            time=row.event_time,
            payload=row.payload,
            tags=row.tags,
            event_type=row.text(layout.event_type),
            metadata=row.metadata,
        )

    def _connect(self, doing: str) -> MysqlSession:
        return connect(self._url, f"{doing} parked rows of journal {self._table.table}")


def _decoded_image(logged: Sequence[LoggedColumn], data: bytes) -> Iterator[_Pair]:
    body = BytesIO(data)
    nulls = int.from_bytes(body.read((len(logged) + 7) // 8), "little")
    for at, column in enumerate(logged):
        if nulls >> at & 1:
            yield column, None
            continue
        start = body.tell()
        skipper(column)(body)
        with suppress(ValueError, LookupError, zlib.error):
            read = value_reader(column, BACKFILL_BYTES, is_id=False)
            if isinstance(value := read(BytesIO(data[start : body.tell()])), int | bytes):
                yield column, value


def _described(name: str, column: MysqlColumn) -> LoggedColumn:
    """Describe a column of the table as far as the evaluator needs it."""
    if column.kind in INTEGER_TYPES or column.kind == "bit":
        kind = ColumnKind.BIT if column.kind == "bit" else ColumnKind.INTEGER
        return LoggedColumn("", kind, 0, name=name)
    charset = "binary" if column.kind in BINARY_TYPES else "utf8mb4"
    width = column.length if column.kind == "binary" else 0
    return LoggedColumn("", ColumnKind.STRING, 0, padded_to=width, name=name, charset=charset)


def _selected(column: LoggedColumn) -> str:
    value = f"raw.{quoted(column.name)}"
    if column.kind is not ColumnKind.STRING:
        return f"{value} + 0"
    return (
        value if column.charset == "binary" else f"CAST(CONVERT({value} USING utf8mb4) AS BINARY)"
    )


def _size(values: Sequence[Any]) -> int:
    return sum(len(value) for value in values if isinstance(value, bytes))


def _encoded(whole: Sequence[_Pair], layout: Layout) -> Original:
    named = {name.lower() for name in layout.names}
    row = [(column, value) for column, value in whole if column.name.lower() in named]
    return {
        "format": _FORMAT,
        "omitted": [column.name for column, _ in whole if column.name.lower() not in named],
        "columns": [
            [column.name, column.kind.name, column.charset, column.padded_to] for column, _ in row
        ],
        "values": [as_string(value) if isinstance(value, bytes) else value for _, value in row],
    }


def _decoded(original: Original | None) -> list[_Pair]:
    if original is None or original.get("format") != _FORMAT:
        return []
    described = (
        LoggedColumn("", ColumnKind[kind], 0, padded_to=width, name=name, charset=charset)
        for name, kind, charset, width in original["columns"]
    )
    values = (as_bytes(value) if isinstance(value, str) else value for value in original["values"])
    return list(zip(described, values, strict=True))
