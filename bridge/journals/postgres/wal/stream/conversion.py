"""Convert logged rows with the same SQL expressions as rows of the table.

The WAL stream has values in text format. They are sent back to the server, one array for each
column, and cast to the types that they were written with. So a layout means the same here as in
every other ordering, even if the row has been deleted since. Pages of plain values skip
that round trip; see `PlainRows`.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from itertools import groupby
from operator import attrgetter
from typing import Any, NamedTuple

from psycopg import errors, sql

from bridge.core.model.numbering import with_numbers
from bridge.core.model.rows import JournalRow, RowKey
from bridge.errors import OperatorError, shortened
from bridge.journals.ports.journal import PageLimits
from bridge.journals.postgres.db.byte_arrays import ByteArray, ByteArrayDumper
from bridge.journals.postgres.db.read_queries import INFINITE_BYTES, ReadQueries
from bridge.journals.postgres.db.statements import compose, parameter_safe
from bridge.journals.postgres.db.table_expressions import logged_source
from bridge.journals.postgres.wal.slot import WalDatabase, read_columns
from bridge.journals.postgres.wal.stream.rows import Types, WalRow, WalRows
from bridge.journals.shared.rows.page_builder import Content, take_page
from bridge.journals.shared.rows.plain import LoggedColumns, PlainRows, PlainType
from bridge.journals.shared.rows.raw import PAYLOAD, SIZE, SORT_KEY, TEXTS, TIMESTAMP, RawRow
from bridge.layouts import reference

__all__ = ["LoggedKey", "UnfitRowsError", "WalRowConverter"]

_PLAIN_TYPES = {
    **dict.fromkeys(["smallint", "integer", "bigint"], PlainType.INTEGER),
    **dict.fromkeys(["text", "character varying", "uuid"], PlainType.STRING),
    **dict.fromkeys(["json", "jsonb"], PlainType.JSON),
    **dict.fromkeys(["timestamp with time zone", "timestamp without time zone"], PlainType.TIME),
    "bytea": PlainType.HEX,
    "text[]": PlainType.ARRAY,
}
"""Not char(n) and boolean, whose cast to text differs from their printed value."""


class UnfitRowsError(OperatorError):
    """The columns of logged rows do not fit the layout, for the reason in `problem`."""

    problem: str


class LoggedKey(NamedTuple):
    """Identifies a logged event.

    Attributes:
        is_backfill: its key was in the table when the slot was created.
    """

    sort_key: tuple[int, int]
    persistence_id: str
    sequence_nr: int
    timestamp_ms: int | None
    is_backfill: bool


class WalRowConverter:
    """Turns logged rows into events.

    Args:
        queries: for the encoding of this database; see `ReadQueries.on`.
    """

    def __init__(self, database: WalDatabase, queries: ReadQueries, limits: PageLimits) -> None:
        self._conn = conn = database.conn
        self._table = table = database.table
        self._database = database
        self._queries = queries
        self._limits = limits
        self._statements: dict[tuple[str, Types], bytes] = {}
        layout = table.layout
        self._payload_columns = [reference(layout.payload).column]
        if layout.binary_payload:
            self._payload_columns.insert(0, layout.binary_payload)
        self._tag_column = reference(layout.tag_column or "").column
        # An event without a sequence number is in the log or in the backfill, never in both.
        self._is_backfill = queries.is_backfill if layout.sequence_nr else sql.SQL("false")
        # An event up to this size is within both limits, so its parts need not be measured.
        self._small_bytes = min(limits.event.payload_bytes, limits.event.metadata_bytes)
        self._is_utf8 = conn.info.parameter_status("server_encoding") == "UTF8"
        self._plain = PlainRows(layout, limits.event)
        self._columns = read_columns(table)
        conn.adapters.register_dumper(ByteArray, ByteArrayDumper)

    def rows(
        self, found: Sequence[WalRow], first: int | None = None
    ) -> tuple[Sequence[JournalRow], int]:
        """Return a page of events from the start of `found`, and how many rows it used up.

        Events of the backfill are left out.

        Args:
            first: the number of the first event, if the events are numbered here.

        Raises:
            UnfitRowsError: the columns of the first row do not fit the layout.
        """
        # A migration may change the columns' types between two rows, and a statement casts to one
        # set of types. So a page ends where they change.
        alike = WalRows.of(found).with_first_types()
        events = self._converted_here(alike, first)
        if events is None:
            events, used = self._converted_by_server(list(alike))
            if first is not None:
                events = with_numbers(events, first)
            return events, used
        if self._may_repeat_backfill:
            events = self._without_backfill(events)
        return events, len(alike)

    def _converted_here(self, alike: WalRows, first: int | None) -> Sequence[JournalRow] | None:
        """Convert the rows without the server; return None if any of them is not plain enough."""
        types = alike.plans[0].types
        has_withheld_values = any(row.left_out for row in alike.decoded().values())
        if not self._is_utf8 or isinstance(types, str) or has_withheld_values:
            return None
        logged = LoggedColumns(
            dict(zip(self._columns, map(_PLAIN_TYPES.get, types), strict=True)),
            dict(zip(self._columns, alike.values(), strict=True)),
            alike.committed_ms,
            alike.sort_keys,
        )
        return self._plain.events(logged, first)

    def _converted_by_server(self, alike: Sequence[WalRow]) -> tuple[Sequence[JournalRow], int]:
        """Return a page of events, and how many of the rows it has used up."""
        raws, contents = self._evaluated(alike)
        make = self._queries.row_maker
        rows, used = take_page(raws, make, lambda raw: contents[raw[SORT_KEY:]], self._limits)
        if used == len(raws):
            return rows, len(alike)
        # The server has left out the backfill's rows, so `used` does not count logged rows.
        first_unused = raws[used][SORT_KEY:]
        return rows, [row.sort_key for row in alike].index(first_unused)

    def keys(self, found: Sequence[WalRow], *, published: bool = False) -> list[LoggedKey]:
        """Return the keys of the rows' events.

        Args:
            published: leave out rows whose columns no longer fit, in place of raising. A
                journal of many tables always does, because it parks them.
        """
        layout = self._table.layout
        uses_own_time = layout.timestamp and layout.sequence_nr
        keys = []
        for _, group in groupby(found, attrgetter("types")):
            alike = list(group)
            try:
                selected = self._select("streamed_keys", alike)
            except UnfitRowsError:
                if published or self._table.is_pattern:
                    continue
                raise
            for pid, sequence_nr, time_ms, is_backfill, number in selected:
                row = alike[number - 1]
                at_ms = time_ms if uses_own_time else row.committed_ms
                keys.append(LoggedKey(row.sort_key, pid, sequence_nr, at_ms, is_backfill))
        return keys

    def digests(self, found: Sequence[WalRow]) -> list[str]:
        """Return the digests under which `bridge_before` would list the rows."""
        keys = []
        for _, group in groupby(found, attrgetter("types")):
            with suppress(UnfitRowsError):  # the relay parks these rows, or stops at them
                keys += [key for (key,) in self._select("streamed_digests", list(group))]
        return keys

    def repeated(self, used: Sequence[WalRow], events: Sequence[JournalRow]) -> list[RowKey]:
        """Return the keys of the rows that `rows` has left out, because the backfill has them."""
        if len(events) == len(used) or not self._may_repeat_backfill:
            return []
        keys = self.keys(used)
        return [RowKey(key.persistence_id, key.sequence_nr) for key in keys if key.is_backfill]

    def _evaluated(
        self, alike: Sequence[WalRow]
    ) -> tuple[list[RawRow], dict[tuple[int, ...], Content]]:
        """Return the server's raw rows, and the content of the large ones by their sort keys."""
        raws: list[RawRow] = []
        contents: dict[tuple[int, ...], Content] = {}
        for *raw, number in self._select("streamed", alike):
            row = alike[number - 1]
            if self._table.layout.timestamp is None:
                raw[TIMESTAMP] = row.committed_ms
            # Only now is its transaction certainly visible.
            row.is_stored = row.stored is not None and row.stored.exists()
            if row.left_out or raw[PAYLOAD] is None or raw[SIZE] > self._small_bytes:
                contents[row.sort_key] = self._content(raw, row.left_out)
                raw[PAYLOAD] = None
            raws.append((*raw, *row.sort_key))
        return raws, contents

    @cached_property
    def _may_repeat_backfill(self) -> bool:
        """Whether a logged row can be an event that the table already had at the slot's start.

        That needs the application's own sequence numbers. A new slot ends this session, so the
        answer cannot change.
        """
        if self._table.layout.sequence_nr is None:
            return False
        return bool(self._database.execute("has_backfill").fetchall())

    def _without_backfill(self, events: Sequence[JournalRow]) -> Sequence[JournalRow]:
        params = {
            "ids": ByteArray([event.persistence_id.encode() for event in events]),
            "numbers": "{" + ",".join([str(event.sequence_nr) for event in events]) + "}",
        }
        statement = compose("wal", "in_backfill", is_backfill=self._queries.is_backfill).encode()
        listed = {number for (number,) in self._conn.execute(statement, params)}
        return [event for number, event in enumerate(events, start=1) if number not in listed]

    def _content(self, raw: Sequence[Any], left_out: Mapping[str, int]) -> Content:
        """Measure a large event. `left_out` has the sizes of values that were too long to keep."""
        strings = [raw[index] for index in TEXTS]
        withheld_payloads = (left_out[name] for name in self._payload_columns if name in left_out)
        payload_bytes = next(withheld_payloads, len(raw[PAYLOAD] or b""))
        encoded = (text.encode() if isinstance(text, str) else text for text in strings if text)
        metadata_bytes = sum(map(len, encoded))
        for name, size in left_out.items():
            # If the tags are a path into a withheld payload, they are unknown too.
            if name not in self._payload_columns or name == self._tag_column:
                metadata_bytes += size
        return Content(payload_bytes, metadata_bytes, raw[PAYLOAD], *strings)

    def _select(self, name: str, alike: Sequence[WalRow]) -> list[RawRow]:
        """Run a statement of `wal.sql` on the rows; each result ends with its row's number."""
        types = alike[0].types
        if isinstance(types, str):
            raise self._unreadable(types)
        columns = zip(*(row.values for row in alike), strict=True)
        params: dict[str, object] = {f"c{i}": ByteArray(values) for i, values in enumerate(columns)}
        params["inline_bytes"] = INFINITE_BYTES
        statement = self._statements.get((name, types)) or self._statement(name, types)
        try:
            with self._conn.cursor(binary=True) as cursor:
                return cursor.execute(statement, params).fetchall()
        except (
            errors.DataError,
            errors.CannotCoerce,
            errors.DatatypeMismatch,
            errors.UndefinedFunction,
        ) as e:
            cause = shortened(e.diag.message_primary or "")
            problem = f"when rows were written its columns had other types ({cause})"
            raise self._unreadable(problem) from None

    def _statement(self, name: str, types: Sequence[str]) -> bytes:
        parts = [sql.SQL(f"c{i}") for i in range(len(types))]
        casts = (
            sql.SQL(compose("wal", "cast", value=part, type=sql.SQL(to), column=parameter_safe(of)))
            for part, to, of in zip(parts, types, self._columns, strict=True)
        )
        raw = compose(
            "wal",
            "logged_rows",
            casts=sql.SQL(", ").join(casts),
            arrays=sql.SQL(", ").join(sql.Placeholder(f"c{i}", "b") for i in range(len(types))),
            values=sql.SQL(", ").join(parts),
        )
        statement = self._statements[name, tuple(types)] = compose(
            "wal",
            name,
            logged=logged_source(self._table, raw),
            columns=self._queries.columns,
            time=sql.Identifier(self._table.layout.time_alias),
            is_backfill=self._is_backfill,
        ).encode()
        return statement

    def _unreadable(self, problem: str) -> UnfitRowsError:
        error = UnfitRowsError(
            f"journal {self._table.display_name}: {problem}",
            f"make {self._table.layout.naming_keys} name them as they were until these rows are "
            "published. If that is impossible, give up the waiting events of deleted rows: drop "
            f"the replication slot {self._database.slot}, then run `bridge init` and "
            "`bridge cursors reanchor`",
            code="log-unreadable",
        )
        error.problem = problem
        return error
