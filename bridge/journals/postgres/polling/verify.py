"""The verify source for PostgreSQL: one REPEATABLE READ snapshot of the journal."""

from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack
from functools import cached_property
from itertools import count

from psycopg import Connection, ServerCursor, sql
from psycopg.rows import TupleRow

from bridge.core.model.cursor import Cursor
from bridge.core.model.limits import STAND_IN_PREFIX
from bridge.core.model.pg_snapshot import GENESIS
from bridge.core.model.positions import (
    BackfillPosition,
    GapsPosition,
    Position,
    WalPosition,
    WindowPosition,
)
from bridge.journals.ports.findings import refuse
from bridge.journals.ports.verify import Numbers, RowState, SourceEvent, source_event, state_by_id
from bridge.journals.postgres.db import catalog
from bridge.journals.postgres.db.connection import check_primary, connect, database_errors
from bridge.journals.postgres.db.home import located
from bridge.journals.postgres.db.statements import compose
from bridge.journals.postgres.db.table import PURGED_TABLE, JournalTable
from bridge.journals.postgres.db.table_expressions import (
    invalid_text,
    journal_source,
    known_key,
    known_keys,
    marked_source,
    read_source,
    stored_source,
)
from bridge.journals.postgres.setup.install_step import Names
from bridge.journals.shared.verify.digests import MAX_TEXT_BYTES, row_content
from bridge.journals.shared.verify.source import SqlSource, position_and_origin, texts_of

__all__ = ["PostgresSource"]

BLOCK_ROWS = 2_000
"""Rows fetched at a time."""

_FILE = "verify"
_ALL = sql.SQL("true")


class PostgresSource(SqlSource):
    """A `VerifySource` for the `snapshot` and `gaps` orderings.

    Args:
        url: the primary's; a standby may lack rows that are already in the topics.
    """

    def __init__(
        self,
        url: str,
        table: JournalTable,
        cursor: Cursor | None,
        max_payload_bytes: int | None = None,
    ) -> None:
        self._url = url
        self._table = table
        self._max_payload_bytes = max_payload_bytes
        self._numbers = count()
        super().__init__(
            table.display_name, table.layout, cursor, has_outbox=table.install == "outbox"
        )
        self._conn: Connection[TupleRow] = connect(url, "bridge verify")
        with ExitStack() as on_failure, self._errors():
            on_failure.callback(self._conn.close)
            refuse(check_primary(self._conn))
            self._table = located(self._conn, table)
            self._journal = journal_source(self._table)
            self._begin()
            on_failure.pop_all()

    def rows(self) -> Iterator[SourceEvent]:
        return self._rows()

    def rows_since(self, earlier: Cursor | None) -> Iterator[SourceEvent]:
        position = earlier.position if earlier else None
        if self._table.by_id:
            return self._rows(since=self._unread(position))
        since = self._part(
            "since" if isinstance(position, WindowPosition) else "since_backfill",
            txid=sql.Identifier(self._table.txid_column),
            old=sql.Literal(str(_window(position).old)),
            state=self._state(earlier),
        )
        if self.has_outbox and isinstance(position, WindowPosition):
            outbox, old = read_source(self._table), sql.Literal(str(position.old))
            stored = self._part("with_new_copies", outbox=outbox, old=old)
            return self._rows(stored, since)
        return self._rows(since=since)

    def rows_of(self, entities: Sequence[bytes]) -> Iterator[SourceEvent]:
        return self._rows(stored=self._among(entities)["stored"])

    def entities(self) -> Iterator[bytes]:
        copies = [read_source(self._table)] if self.has_outbox else []
        for table in (self._journal, *copies):
            for (pid,) in self._stream(compose(_FILE, "entities", table=table)):
                yield pid.encode()

    def kept_from(self, entities: Sequence[bytes]) -> Iterator[tuple[bytes, int]]:
        for pid, first in self._stream(self._kept_statement(self._among(entities))):
            yield pid.encode(), first

    def purged(self, entities: Sequence[bytes], *, with_rows: bool) -> Iterator[Numbers]:
        if not self.has_outbox:
            return
        statement = compose(
            _FILE,
            "purged" if with_rows else "purged_and_deleted",
            journal=self._journal,
            purged=self._purged,
            **self._among(entities),
        )
        for pid, first, last in self._stream(statement):
            yield pid.encode(), first, last
        if not self._table.layout.sequence_nr and self._last_trimmed:
            yield from ((pid, 1, self._last_trimmed) for pid in entities)

    def close(self) -> None:
        self._conn.close()

    @cached_property
    def _last_trimmed(self) -> int:
        [(number,)] = self._stream(compose(_FILE, "last_trimmed", purged=self._purged))
        return int(number)

    def _accepts(self, position: Position) -> bool:
        table = self._table
        kind = GapsPosition if table.by_id else WalPosition if table.reader else WindowPosition
        return isinstance(position, BackfillPosition | kind)

    def _begin(self) -> None:
        """Take the snapshot."""
        self._conn.execute("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY")
        self._conn.execute("SELECT")

    def _errors(self) -> AbstractContextManager[None]:
        return database_errors(f"verifying journal {self._table.display_name}")

    def _rows(
        self, stored: sql.Composable = _ALL, since: sql.Composable = _ALL
    ) -> Iterator[SourceEvent]:
        table, read_tags = self._table, self._read_tags
        outbox = {}
        if self.has_outbox:
            rows, copied = self._application_rows(stored), self._compared(None)
            outbox = {"outbox": read_source(table), "rows": rows, "copied": copied}
        statement = compose(
            _FILE,
            "rows_outbox" if outbox else "rows",
            journal=self._journal,
            compared=self._compared(self._max_payload_bytes),
            state=self._state(self._cursor),
            stored=stored,
            since=since,
            **outbox,
        )
        position, origin = position_and_origin(self._cursor)
        layout, by_id = table.layout, table.by_id
        for pid, seq, found, gone, tags, tags_fit, digest, kind, time in self._stream(statement):
            state = state_by_id(found, position, origin) if by_id else found
            content = row_content(layout, digest, kind, time)
            known = read_tags(tags) if tags_fit else None
            yield source_event((pid, seq), known, state, content, gone=gone)

    def _application_rows(self, stored: sql.Composable) -> sql.Composable:
        """Return the rows of a table that has an outbox, with their sequence numbers."""
        table, compared = self._table, self._compared(self._max_payload_bytes)
        parts = {"journal": stored_source(table), "compared": compared, "stored": stored}
        if table.layout.sequence_nr:
            return self._part("numbered_rows", **parts)
        ours = {
            "outbox": sql.Identifier(table.read_schema, table.read_table),
            "purged": self._purged,
        }
        key = sql.SQL(known_key(table, "source.event_key"))
        number = self._part("number_by_key", **ours, known_key=key)
        parts["above_floor"] = sql.SQL(Names(table).fill("repair", "above_floor"))
        return self._part("unnumbered_rows", **parts, number=number, keys=known_keys(table))

    def _compared(self, max_payload_bytes: int | None) -> sql.Composable:
        """Return the columns that are compared; without a limit, the digest is NULL."""
        layout = self._table.layout
        tags = "array_to_json(tags)::text" if layout.is_own else "tags::text"
        no_digest = sql.SQL("NULL::bytea")
        return self._part(
            "compared",
            tags=sql.SQL(tags),
            tags_fit=self._fits(tags, MAX_TEXT_BYTES),
            type_fits=self._fits("event_type::text", MAX_TEXT_BYTES),
            digest=no_digest if max_payload_bytes is None else self._digest(max_payload_bytes),
            time=sql.Identifier(layout.time_alias),
        )

    def _digest(self, max_bytes: int) -> sql.Composable:
        def of_bytes(column: str) -> sql.Composable:
            name, limit = sql.Identifier(column), sql.Literal(max_bytes)
            return self._part("digest_of_bytes", payload=name, max_bytes=limit)

        layout, digest = self._table.layout, of_bytes("payload")
        if not layout.binary:
            digest = self._part("digest_of_text", fits=self._fits("payload", max_bytes))
        if not layout.binary_payload:
            return digest
        binary = of_bytes("binary_payload")
        return self._part("digest_of_either", payload=digest, binary_payload=binary)

    def _fits(self, text: str, max_bytes: int) -> sql.Composable:
        invalid, limit = sql.SQL(invalid_text(text)), sql.Literal(max_bytes)
        return self._part("fits", text=sql.SQL(text), max_bytes=limit, invalid=invalid)

    def _stream(self, statement: str) -> Iterator[TupleRow]:
        name = f"bridge_verify_{next(self._numbers)}"  # several may be open at a time
        with self._errors(), ServerCursor(self._conn, name) as cursor:
            cursor.execute(statement.encode(), binary=True)
            while block := cursor.fetchmany(BLOCK_ROWS):
                yield from block

    def _state(self, cursor: Cursor | None) -> sql.Composable:
        """Return SQL for a row's state at `cursor`; for its id, if the journal is read by id."""
        if self._table.by_id:
            return self._part("id", ordering=sql.Identifier(self._table.ordering_column))
        position, origin = position_and_origin(cursor)
        window = _window(position)
        # Without a sort key no row of the current window is published, and NULL compares that way.
        ordering, pid, seq = window.after or (None,) * 3
        return self._part(
            "state",
            txid=sql.Identifier(self._table.txid_column),
            ordering=sql.Identifier(self._table.ordering_column),
            backfill=self._backfill(position, origin),
            origin=sql.Literal(str(_window(origin).old)),
            old=sql.Literal(str(window.old)),
            new=sql.Literal(str(window.new or window.old)),
            after_ordering=sql.Literal(ordering),
            after_pid=sql.Literal(pid),
            after_seq=sql.Literal(seq),
        )

    def _unread(self, position: Position | None) -> sql.Composable:
        """Return the condition that a row was still unread at `position`."""
        if not isinstance(position, GapsPosition):
            return _ALL
        left_out = (position.missing | position.retired).ranges
        return self._part(
            "not_taken",
            table=self._journal,
            ordering=sql.Identifier(self._table.ordering_column),
            highest=sql.Literal(position.highest),
            firsts=sql.Literal([first for first, _ in left_out]),
            lasts=sql.Literal([last for _, last in left_out]),
        )

    def _backfill(self, position: Position | None, origin: Position | None) -> sql.Composable:
        """Return SQL for the state of backfill rows, which no snapshot covers."""
        if isinstance(position, BackfillPosition) and position.after is not None:
            row = "journal" if self.has_outbox else "placed"
            *time, pid, seq = position.after
            return self._part(
                "backfill_by_entity" if position.by_entity else "backfill_by_time",
                row=sql.Identifier(row),
                time=sql.Literal(time[0] if time else None),
                pid=sql.Literal(pid),
                seq=sql.Literal(seq),
            )
        if isinstance(position, WalPosition):
            skipped = not isinstance(origin, BackfillPosition)
            return sql.Literal(int(RowState.BEFORE_START if skipped else RowState.EXPECTED))
        if isinstance(position, WindowPosition):
            skipped = isinstance(origin, WindowPosition) and origin.old != GENESIS
            if self.has_outbox and not skipped:
                return self._part("backfill_done", purged=self._purged)
            return sql.Literal(int(RowState.BEFORE_START if skipped else RowState.EXPECTED))
        return sql.Literal(int(RowState.PENDING))

    def _kept_statement(self, among: dict[str, sql.Composable]) -> str:
        table = self._table
        if table.layout_name == "actor-ts":
            name = f"{table.table}_meta"
            meta = catalog.relation(self._conn, table.schema, name)
            if meta and not catalog.missing_privileges(self._conn, meta.oid, ["SELECT"]):
                identifier = sql.Identifier(table.schema, name)
                return compose(
                    _FILE,
                    "kept_with_meta",
                    journal=self._journal,
                    meta=identifier,
                    **among,
                )
        if table.layout.skip:
            return compose(
                _FILE,
                "kept_with_marks",
                marked=marked_source(table),
                value=sql.Literal(table.layout.skip[1]),
                **among,
            )
        return compose(_FILE, "kept", journal=self._journal, **among)

    def _among(self, entities: Sequence[bytes]) -> dict[str, sql.Composable]:
        ids = [text for text in texts_of(entities) if "\0" not in text]
        stand_ins = any(pid.startswith(STAND_IN_PREFIX) for pid in ids)
        names = {"entities": "among", "stored": "among" if stand_ins else "among_stored"}
        return {key: self._part(name, entities=sql.Literal(ids)) for key, name in names.items()}

    @staticmethod
    def _part(name: str, **values: sql.Composable) -> sql.Composable:
        return sql.SQL(compose(_FILE, name, **values))

    @property
    def _purged(self) -> sql.Identifier:
        return sql.Identifier(self._table.home, PURGED_TABLE)


def _window(position: Position | None) -> WindowPosition:
    """Return the position, or the initial one that sees no row."""
    return position if isinstance(position, WindowPosition) else WindowPosition(GENESIS)
