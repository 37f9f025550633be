"""The health queries of a PostgreSQL journal."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from psycopg import Connection, sql
from psycopg.rows import TupleRow

from bridge.core.model.positions import BackfillPosition, GapsPosition, Position, WindowPosition
from bridge.journals.ports.health import Blocker, Lag, OutboxSize
from bridge.journals.postgres.db.catalog import relation_oids
from bridge.journals.postgres.db.connection import connect, database_errors
from bridge.journals.postgres.db.read_queries import backfill_condition, sort_key_params
from bridge.journals.postgres.db.state import PostgresState
from bridge.journals.postgres.db.statements import compose, load, parameter_safe
from bridge.journals.postgres.db.table import PURGED_TABLE, STATE_TABLE, JournalTable
from bridge.journals.postgres.db.table_expressions import (
    invalid_text,
    journal_source,
    read_source,
    with_parameters,
)
from bridge.journals.shared.factories import SqlTarget
from bridge.journals.shared.health import SqlHealth
from bridge.journals.shared.messages import wrong_ordering
from bridge.journals.shared.rows.mapper import distinct_tags
from bridge.journals.shared.state import CHECKPOINT_KEY

__all__ = ["PostgresHealth"]

_FILE = "health"
_MAX_TAG_BYTES = 32_768  # longer lists are left out of the sample, which bounds its size
_Fragment = tuple[str, dict[str, Any]]


class PostgresHealth(SqlHealth[Connection[TupleRow]]):
    """A `JournalHealth` over its own read-only session on the writable primary."""

    _state: PostgresState

    def __init__(
        self,
        target: SqlTarget[JournalTable],
        source: Callable[[JournalTable], sql.Composable] = read_source,
    ) -> None:
        self._source = source
        self._url = target.url
        self._table = table = target.table
        super().__init__(PostgresState(target.relay, table), has_outbox=table.install == "outbox")
        # A transaction that has only allocated an id keeps a gap open too.
        self._ids = [table.sequence] if table.by_id else []

    @property
    def _names(self) -> dict[str, sql.Composable]:
        """Valid within `_session`, which finds the schema of bridge's objects."""
        table = self._table
        return {
            "table": with_parameters(self._source(table)),
            "journal": with_parameters(journal_source(table)),
            "txid": parameter_safe(table.txid_column),
            "ordering": parameter_safe(table.ordering_column),
            "time": sql.Identifier(table.layout.time_alias),
        }

    def ping(self) -> None:
        with self._session() as conn:
            conn.execute("SELECT 1")

    def lag(self, position: Position | None, limit: int) -> Lag:
        with self._session() as conn:
            text, params = self._rows_after(position)
            statement = compose(_FILE, "lag", rows=sql.SQL(text), limit=sql.Literal(limit))
            found = conn.execute(statement.encode(), params).fetchone()
        rows, oldest_ms, newest_ms = found or (0, None, None)
        return Lag(rows, rows >= limit, oldest_ms, newest_ms)

    def blockers(self) -> Sequence[Blocker]:
        with self._session() as conn:
            oids = relation_oids(
                conn, self._table.read_schema, [self._table.read_table, *self._ids]
            )
            rows = conn.execute(load(_FILE)["blockers"].encode(), {"oids": oids}).fetchall()
        return [Blocker(*row) for row in rows]

    def outbox(self, limit: int) -> OutboxSize | None:
        if not self._has_outbox:
            return None
        with self._session() as conn:
            statement = compose(
                _FILE,
                "outbox",
                table=self._names["table"],
                table_text=self._named(self._table.read_table),
                purged_text=self._named(PURGED_TABLE),
                state=parameter_safe(self._table.home, STATE_TABLE),
            )
            found = conn.execute(
                statement.encode(), {"limit": limit, "key": CHECKPOINT_KEY}
            ).fetchone()
        rows, size, readers = found or (0, 0, [])
        return OutboxSize(rows, rows >= limit, size, tuple(readers))

    def copied_by_init(self) -> int | None:
        with self._session() as conn:
            found = self._state.of_table(self._table.table).get(conn, "copied_by_init")
        return None if found is None else int(found)

    def other_log_readers(self) -> Sequence[str]:
        with self._session() as conn:
            return [name for (name,) in conn.execute(load(_FILE)["other_slots"].encode())]

    def tags(self, row_limit: int, tag_limit: int) -> Sequence[str]:
        own = self._table.layout.is_own
        tag_list = sql.SQL("array_to_json(tags)::text" if own else "tags")
        by_order = (
            "{ordering} DESC" if self._table.by_id else "{txid} DESC NULLS LAST, {ordering} DESC"
        )
        if self._table.reader is not None:
            by_order = "(SELECT 1)"  # such a table has no column that shows which rows are new
        with self._session() as conn:
            newest_first = sql.SQL(by_order).format(**self._names)
            statement = compose(
                _FILE,
                "tag_lists",
                tag_list=tag_list,
                newest_first=newest_first,
                invalid=sql.SQL(invalid_text("tag_list")),
                **self._names,
            )
            params = {"rows": row_limit, "max_bytes": _MAX_TAG_BYTES}
            lists = conn.execute(statement.encode(), params).fetchall()
        return distinct_tags(self._table.layout, (text for (text,) in lists), tag_limit)

    def _named(self, table: str) -> sql.Literal:
        """Return a table's quoted name as a string literal, for ``::regclass``."""
        return sql.Literal(parameter_safe(self._table.home, table).as_string(None))

    def _rows_after(self, position: Position | None) -> _Fragment:
        match position:
            case None if self._table.by_id:
                return self._unpublished_ids(GapsPosition(0))
            case None:
                return self._every_row(None)
            case BackfillPosition():
                return self._every_row(position)
            case WindowPosition():
                return self._after_snapshot(position)
            case GapsPosition() if self._table.by_id:
                return self._unpublished_ids(position)
            case _:
                raise wrong_ordering(self._table.display_name, position)

    def _every_row(self, position: BackfillPosition | None) -> _Fragment:
        """Select the backfill after the position, and all later rows unless they are in the WAL."""
        ordered = compose(_FILE, "every_row", **self._names)
        if self._table.install is None and self._table.reader is None:
            return ordered, {}
        is_backfill = backfill_condition(self._table)
        after = position.after if position else None
        keyset = ""
        if position is not None and after is not None:
            order = "by_entity" if position.by_entity else "by_time"
            keyset = load("read")[f"backfill_{order}_keyset"]
        backfill = compose(
            _FILE,
            "backfill",
            is_backfill=is_backfill,
            backfill_keyset=sql.SQL(keyset),
            **self._names,
        )
        both = backfill if self._table.reader is not None else f"{backfill} UNION ALL {ordered}"
        return both, sort_key_params(after)

    def _after_snapshot(self, position: WindowPosition) -> _Fragment:
        """Select the rows that the snapshot does not see, except its window's published part."""
        published: sql.Composable = sql.SQL("")
        params: dict[str, Any] = {
            "old_xmax": str(position.old.xmax),
            "old_xip": [str(xid) for xid in sorted(position.old.xip)],
        }
        if position.new is not None and position.after is not None:
            published = sql.SQL(compose(_FILE, "not_published", **self._names))
            params |= {"new": str(position.new), **sort_key_params(position.after)}
        text = compose(_FILE, "rows_after_snapshot", published=published, **self._names)
        return text, params

    def _unpublished_ids(self, position: GapsPosition) -> _Fragment:
        """Select the rows in the position's gaps, and all rows above its highest id."""
        left_out = position.missing | position.retired
        firsts, lasts = zip(*left_out.ranges, strict=True) if left_out else ((), ())
        params = {"above": position.highest, "firsts": list(firsts), "lasts": list(lasts)}
        return compose(_FILE, "rows_not_taken", **self._names), params

    def _connect(self) -> Connection[TupleRow]:
        conn = connect(self._url, "bridge status")
        # For each transaction, not for the session: a pooler shares that with the application.
        conn.read_only = True
        return conn

    @contextmanager
    def _session(self) -> Iterator[Connection[TupleRow]]:
        conn = self._connected()
        with database_errors(f"querying journal {self._table.display_name}"), conn.transaction():
            # Each time: this connection outlives `bridge init` and `bridge uninstall`.
            self._table = self._state.locate(conn)
            yield conn
