"""Map logged values to events with the layout's SQL, which the trigger and the backfill use too.

A page's values are sent back to the server. A payload that no expression reads stays here.
Pages of plain values skip that round trip; see `plain_rows`.
"""

import hashlib
import json
import uuid
from base64 import b64encode
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from bridge.core.model.columns import Rows
from bridge.core.model.numbering import with_numbers
from bridge.core.model.paging import PageLimits
from bridge.core.model.rows import JournalRow, UnreadableRow
from bridge.errors import OperatorError
from bridge.journals.mysql.binlog.events.table_map import ColumnKind, LoggedColumn
from bridge.journals.mysql.binlog.events.values import Value, Withheld
from bridge.journals.mysql.binlog.stream.committed_rows import CommittedRows, joined_by_form
from bridge.journals.mysql.db.catalog import MysqlColumn, columns
from bridge.journals.mysql.db.column_sql import RowExpressions, placed_in_utc
from bridge.journals.mysql.db.row_fetcher import decoded
from bridge.journals.mysql.db.session import MysqlSession, TooDeepError
from bridge.journals.mysql.db.statements import load
from bridge.journals.mysql.db.table import MysqlTable, quoted
from bridge.journals.shared.rows.page_builder import Content, take_page
from bridge.journals.shared.rows.plain import LoggedColumns, PlainRows, PlainType
from bridge.journals.shared.rows.raw import RawFields
from bridge.layouts import TagColumn, reference

__all__ = ["RowEvaluator"]

_STATEMENT_BYTES = 524_288
"""Values per statement, unless a single row has more."""

_UPDATED = (
    "the binary log shows it as an update that changed a row's event id. Replay it if REPLACE "
    "wrote a new event, and discard it if an UPDATE only renumbered the row"
)

_VALUE_OVERHEAD = 32
_STATEMENT_OVERHEAD = 1_024

_PLAIN_TYPES = {
    "bigint": PlainType.INTEGER,
    "text": PlainType.STRING,
    "uuid": PlainType.STRING,
    "blob": PlainType.BYTES,
}


class RowEvaluator:
    """Converts the rows of one table, with queries in `session`.

    Args:
        as_keys: give each event its `RowExpressions.listed_key` as the persistence id.
    """

    def __init__(
        self, session: MysqlSession, table: MysqlTable, limits: PageLimits, *, as_keys: bool = False
    ) -> None:
        self._session = session
        self._table = table
        found, layout = columns(session, table.table), table.layout
        self._in_utc = placed_in_utc(layout, found)
        if (time := found.get(layout.timestamp or "")) and time.kind == "timestamp":
            layout = replace(layout, timezone=None)  # the log has it in UTC
        self._layout = layout
        self._make = table.row_maker
        self._limits = limits
        self._as_keys = as_keys
        self._plain = PlainRows(layout, limits.event)
        self._names = layout.names
        self._payload = reference(layout.payload).column.lower()
        prefixes = layout.tags.prefixes if isinstance(layout.tags, TagColumn) else ()
        carried = layout.carried.values()
        others = (*layout.key, *carried, *prefixes, layout.tag_column, layout.timestamp)
        more = (layout.event_type, layout.metadata, layout.identity, layout.skip and layout.skip[0])
        self._not_payload = {reference(name).column.lower() for name in (*others, *more) if name}
        # The log describes MariaDB's UUID as BINARY(16).
        self._uuids = {name.lower() for name, column in found.items() if column.kind == "uuid"}
        self._packet_bytes = int(session.value("SELECT @@max_allowed_packet"))

    def events(self, blocks: Sequence[CommittedRows], first: int | None) -> Rows:
        """Return the events among the rows, in their order.

        Args:
            first: the number of the first event, if the events are numbered here.

        Raises:
            OperatorError: a row's values do not fit in a statement.
        """
        parts: list[Sequence[JournalRow]] = []
        number = first
        for rows in joined_by_form(blocks):
            found = self._converted_here(rows, number) or self._converted_by_server(rows, number)
            parts.append(list(map(_in_doubt, found)) if rows.form.is_update else found)
            if number is not None:
                number += len(found)
        return Rows.joined(parts)

    def _converted_here(self, rows: CommittedRows, first: int | None) -> Rows | None:
        if self._as_keys:  # only the server computes their digests
            return None
        if self._in_utc:  # only the server adds their offset
            return None
        if any(Withheld in set(map(type, values)) for values in rows.values):
            return None
        logged = {
            column.name.lower(): (column, values)
            for column, values in zip(rows.form.columns, rows.values, strict=True)
        }
        types, printed = {}, {}
        for name in self._names:
            column, values = logged[name.lower()]
            kind = self._kind(column)
            is_time = column.type_name in ("DATETIME", "TIMESTAMP")
            types[name] = PlainType.TIME if is_time else _PLAIN_TYPES.get(kind)
            printed[name] = _printed(values, kind)
        plain = LoggedColumns(types, printed, rows.committed_ms, rows.places)
        return self._plain.events(plain, first)

    def _converted_by_server(self, rows: CommittedRows, first: int | None) -> Sequence[JournalRow]:
        events = [event for block in _blocks(rows) for event in self._events(block)]
        return events if first is None else with_numbers(events, first)

    def _events(self, rows: CommittedRows) -> Iterator[JournalRow]:
        logged, by_row = rows.form.columns, list(zip(*rows.values, strict=True))
        names = [column.name.lower() for column in logged]
        kinds = {name: self._kind(column) for name, column in zip(names, logged, strict=True)}
        at = names.index(self._payload)
        is_copied = (
            self._payload not in self._not_payload
            and not reference(self._layout.payload).members
            and kinds[self._payload] == ("blob" if self._layout.binary else "text")
        )
        sent = [
            [
                _digest(value) if is_copied and name == self._payload else _sent(value, kind)
                for (name, kind), value in zip(kinds.items(), values, strict=True)
            ]
            for values in by_row
        ]
        selected = self._select(sent, kinds, is_copied=is_copied)
        for values, committed_ms, place, found in zip(
            by_row, rows.committed_ms, rows.places, selected, strict=True
        ):
            is_event, pid, number, time, payload, *texts = found
            if not is_event:
                continue
            if is_copied:
                payload = values[at] if isinstance(values[at], bytes) else None
            payload_bytes, text_bytes = len(payload or b""), sum(len(text or b"") for text in texts)
            for name, value in zip(names, values, strict=True):
                if isinstance(value, Withheld):
                    payload_bytes = value.size if name == self._payload else payload_bytes
                    text_bytes += value.size if name in self._not_payload else 0
            tags, kind, metadata = map(decoded, texts)
            time = time if self._layout.timestamp else committed_ms
            raw = (*RawFields(decoded(pid), number, timestamp_ms=time), *place)
            content = Content(payload_bytes, text_bytes, payload, tags, kind, None, metadata)
            [event], _ = take_page([raw], self._make, {raw: content}.get, self._limits)
            yield event

    def _kind(self, column: LoggedColumn) -> str:
        """Return the type that the expressions assume; those for a DATETIME take its string."""
        if column.kind in (ColumnKind.INTEGER, ColumnKind.BIT):
            return "bit" if column.kind is ColumnKind.BIT else "bigint"
        if column.kind in (ColumnKind.SCALAR, ColumnKind.JSON) or column.charset != "binary":
            return "text"
        if column.padded_to == 16 and column.name.lower() in self._uuids:
            return "uuid"
        return "binary" if column.padded_to else "blob"

    def _select(
        self, sent: list[list[Any]], kinds: Mapping[str, str], *, is_copied: bool
    ) -> Sequence[tuple[Any, ...]]:
        source = _source(sent, kinds)

        def expressions(unparsed: Collection[str] = ()) -> RowExpressions:
            return RowExpressions(
                self._layout,
                {n: MysqlColumn(kinds[n.lower()], None, False) for n in self._layout.names},
                "raw",
                copied=False,
                known=dict.fromkeys(unparsed, "NULL"),
                payload_digest=f"CONVERT(raw.{quoted(self._payload)} USING utf8mb4)"
                if is_copied
                else None,
                in_utc=self._in_utc,
            )

        row = expressions()
        try:
            return self._evaluate(row, source, is_copied=is_copied)
        except TooDeepError:
            if len(sent) > 1:
                return [self._select([value], kinds, is_copied=is_copied)[0] for value in sent]
        paths = self._layout.paths
        unparsed = [path for path in paths if self._is_too_deep(row.column(path), source)]
        return self._evaluate(expressions(unparsed), source, is_copied=is_copied)

    def _is_too_deep(self, value: str, source: str) -> bool:
        try:
            self._session.rows(f"SELECT OCTET_LENGTH({value}) FROM {source} AS raw")
        except TooDeepError:
            return True
        return False

    def _evaluate(
        self, row: RowExpressions, source: str, *, is_copied: bool
    ) -> Sequence[tuple[Any, ...]]:
        statement = load("binlog", "evaluate").format(
            is_event=row.is_event,
            persistence_id=row.listed_key if self._as_keys else row.persistence_id,
            number=row.number,
            time=row.event_time,
            payload="NULL" if is_copied else row.payload,
            tags=row.tags,
            event_type=row.text(self._layout.event_type),
            metadata=row.metadata,
            source=source,
        )
        if (size := len(statement) + _STATEMENT_OVERHEAD) > self._packet_bytes:
            raise OperatorError(
                f"journal {self._table.table}: a row of the binary log needs a statement of "
                f"{size:,} bytes, but max_allowed_packet is {self._packet_bytes:,}",
                "raise max_allowed_packet on the server, and start again",
                code="database-error",
            )
        return self._session.rows(statement)


def _in_doubt(event: JournalRow) -> JournalRow:
    return event if isinstance(event, UnreadableRow) else UnreadableRow.of(event, _UPDATED)


def _blocks(rows: CommittedRows) -> Iterator[CommittedRows]:
    """Yield as many rows at a time as fit in a statement."""
    first, room = 0, _STATEMENT_BYTES
    for at, row_bytes in enumerate(rows.sizes):
        size = row_bytes + _VALUE_OVERHEAD * len(rows.values)
        if at > first and size > room:
            yield rows[first:at]
            first, room = at, _STATEMENT_BYTES
        room -= size
    yield rows[first:]


def _printed(values: Sequence[Any], kind: str) -> Sequence[bytes | None]:
    if kind in ("bigint", "bit"):
        return [None if value is None else b"%d" % value for value in values]
    if kind == "uuid":
        return [None if value is None else _uuid_text(value) for value in values]
    return values


def _uuid_text(value: bytes) -> bytes:
    return str(uuid.UUID(bytes=value)).encode()


def _sent(value: Value, kind: str) -> str | None:
    """Return an integer in digits, and bytes in Base64; None for a value that was skipped."""
    if isinstance(value, bytes):
        return b64encode(_uuid_text(value) if kind == "uuid" else value).decode()
    return str(value) if isinstance(value, int) else None


def _digest(value: Value) -> str | None:
    if not isinstance(value, bytes):
        return None
    return b64encode(hashlib.sha256(value).hexdigest().encode()).decode()


def _source(sent: list[list[Any]], kinds: Mapping[str, str]) -> str:
    """Return the rows as a table expression; no value has a character that SQL must escape."""
    declared, selected = [], []
    for at, (name, kind) in enumerate(kinds.items()):
        is_integer = kind in {"bigint", "bit"}
        declared.append(f"v{at} {'DECIMAL(20)' if is_integer else 'LONGTEXT'} PATH '$[{at}]'")
        value = f"v{at}" if is_integer else f"FROM_BASE64(v{at})"
        value = f"CONVERT({value} USING utf8mb4)" if kind in {"text", "uuid"} else value
        selected.append(f"{value} AS {quoted(name)}")
    return load("binlog", "logged_rows").format(
        selected=", ".join(selected),
        declared=", ".join(declared),
        rows=json.dumps(sent, separators=(",", ":")),
        count=len(sent),
    )
