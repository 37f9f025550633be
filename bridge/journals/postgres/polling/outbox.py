"""Purge the outbox in PostgreSQL, and query which events were purged.

A purge is a transaction of some tens of milliseconds on its own connection. It locks no row that a
writer needs, and does not wait for a flush: if a crash rolls it back, it is simply repeated.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace

from psycopg import Connection, sql
from psycopg.rows import TupleRow

from bridge.core.model.limits import STAND_IN_PREFIX
from bridge.core.model.pg_snapshot import PgSnapshot
from bridge.core.model.positions import WindowPosition, progress_key
from bridge.core.model.rows import RowKey
from bridge.journals.log.numbering import digested_columns
from bridge.journals.postgres.db.connection import connect, database_errors
from bridge.journals.postgres.db.state import PostgresState
from bridge.journals.postgres.db.statements import compose, parameter_safe
from bridge.journals.postgres.db.table import INSERT_TRIGGER, PURGED_TABLE, JournalTable
from bridge.journals.postgres.db.table_expressions import (
    key_stem,
    stored_bytes,
    stored_source,
    usable_id,
    with_parameters,
)
from bridge.journals.shared.factories import SqlTarget
from bridge.journals.trigger.purge import (
    FORGET_ROWS,
    PURGE_ROWS,
    SMALL_TABLE,
    PurgeScan,
    ScanningOutbox,
)
from bridge.journals.trigger.purged_keys import CopyDigest, digested_names, digests_in

__all__ = ["PostgresOutbox", "PostgresPurgedEvents"]

_SortKey = tuple[int, int]
"""Transaction id and `ordering`."""


class PostgresOutbox(ScanningOutbox[Connection[TupleRow], PgSnapshot, _SortKey]):
    """The `Outbox` of one reader, on the writable primary."""

    _state: PostgresState
    _beginning = (0, 0)
    _forgotten_at: str | None = None

    def __init__(self, target: SqlTarget[JournalTable], kept: int = 0) -> None:
        self._url = target.url
        self._table = table = target.table
        super().__init__(PostgresState(target.relay, table), target.retention_ms, kept)

    def _run(
        self, conn: Connection[TupleRow], statement: str, /, **params: object
    ) -> list[TupleRow]:
        cursor = conn.execute(self._sql(statement), params)
        return cursor.fetchall() if cursor.description else []

    def purge(self) -> bool:
        with self._session() as conn, conn.transaction():
            conn.execute(self._sql("settings").encode())
            self._state.lock(conn)
            scan = self._next_scan(conn)
            if scan is None:
                return False
            waiting = list(zip(*sorted(scan.waiting), strict=True)) or [(), (), ()]
            params = {
                "released": str(scan.released),
                **_named("after", scan.after),
                **_named("last", scan.last),
                **dict(zip(("pids", "firsts", "lasts"), map(list, waiting), strict=True)),
                "limit": PURGE_ROWS,
            }
            row = conn.execute(self._purge_statement(), params).fetchone()
            txid, ordering, rows, keys = row or (*scan.last, 0, None)
            self._keep_keys(conn, [RowKey(*key[:2]) for key in keys or ()])
            if self._table.layout.sequence_nr:
                self._keep_digests(conn, list(map(CopyDigest._make, keys or ())))
        scan.after = (txid, ordering)
        return bool(rows == PURGE_ROWS)

    def forget(self) -> bool:
        if self._table.layout.sequence_nr:
            return False
        with self._session() as conn:
            [(snapshot,)] = self._run(conn, "snapshot")
            if snapshot == self._forgotten_at:  # no transaction has ended, so no row has gone
                return False
            count = self._forget_page(conn) if self._may_forget(conn) else 0
        self._forgotten_at = snapshot
        return count >= FORGET_ROWS

    def _may_forget(self, conn: Connection[TupleRow]) -> bool:
        table = self._table
        keyed_by = self._state.of_table(table.table).get(conn, "keyed")
        if table.layout.identity and keyed_by != digested_columns(table.layout):
            return False  # with other `columns` than the trigger's, every row would look gone
        statement = self._sql("may_forget", journal=parameter_safe(table.schema, table.table))
        params = {"journal": _name_of(table), "trigger": INSERT_TRIGGER["outbox"]}
        return conn.execute(statement, params | {"small": SMALL_TABLE}).fetchone() == (True,)

    def _forget_page(self, conn: Connection[TupleRow]) -> int:
        """Use one statement, so that a relay that freezes keeps no lock on the journal."""
        with_sent_rows = replace(self._table, columns=replace(self._table.layout, sent=None))
        statement = self._sql(
            "forget",
            rows=with_parameters(stored_source(with_sent_rows)),
            stem=sql.SQL(key_stem("event_key")),
            purged_stem=sql.SQL(key_stem("purged_key")),
            entity=sql.SQL(stored_bytes("persistence_id::text")),
        )
        params = {"limit": FORGET_ROWS, "forgotten": f"{STAND_IN_PREFIX}forgotten"}
        [(count,)] = conn.execute(statement, params).fetchall()
        return int(count)

    def _released_by_all(self, positions: Sequence[str]) -> PgSnapshot:
        snapshots = map(PgSnapshot.parse, positions)
        return min(snapshots, key=lambda snapshot: progress_key(WindowPosition(snapshot)))

    def _newest_to_go(self, conn: Connection[TupleRow], released: PgSnapshot) -> _SortKey | None:
        params = {"released": str(released), "xmax": str(released.xmax), "kept": self._kept}
        return conn.execute(self._sql("newest_to_go"), params).fetchone()

    def _resume_from(self, scan: PurgeScan[PgSnapshot, _SortKey]) -> _SortKey:
        """Skip the dead tuples that vacuum has not removed yet.

        Rows of transactions that were open appear later, below ids that the scan has passed.
        """
        return min(scan.after, (scan.released.xmin, 0))

    def _purge_statement(self) -> str:
        if self._table.layout.identity is not None:
            key, note = "event_key", self._sql("note_keys")
        else:
            runs = sql.SQL(self._sql("runs", events=sql.Identifier("gone")))
            key, note = "NULL", self._sql("note_runs", runs=runs)
        published_id = with_parameters(sql.SQL(usable_id("persistence_id::text")))
        return self._sql(
            "purge",
            event_key=sql.SQL(key),
            digest=_digest(self._table) if self._table.layout.sequence_nr else sql.NULL,
            note=sql.SQL(note),
            published_id=published_id,
        )

    def _sql(self, name: str, **more: sql.Composable) -> str:
        schema = self._table.home
        return compose(
            "outbox",
            name,
            outbox=parameter_safe(schema, self._table.read_table),
            purged=parameter_safe(schema, PURGED_TABLE),
            **more,
        )

    @contextmanager
    def _session(self) -> Iterator[Connection[TupleRow]]:
        with database_errors(f"purging the copy table of {self._table.display_name}"):
            yield self._connected()

    def _connect(self) -> Connection[TupleRow]:
        # `status` recognizes this name, and does not list it as a writer
        return connect(self._url, f"bridge purge {'/'.join(self._state.relay)}")

    def _prepare(self, conn: Connection[TupleRow]) -> None:
        self._table = self._state.locate(conn)


def _named(name: str, key: _SortKey) -> dict[str, str | int]:
    return {f"{name}_txid": str(key[0]), f"{name}_ordering": key[1]}


def _name_of(table: JournalTable) -> str:
    return sql.Identifier(table.schema, table.table).as_string(None)


def _digest(table: JournalTable) -> sql.Composable:
    columns = map(sql.Identifier, (*digested_names(table.layout), "binary_payload"))
    return sql.SQL(compose("outbox", "digest", columns=sql.SQL(", ").join(columns)))


class PostgresPurgedEvents:
    """Implements :class:`bridge.journals.trigger.duplicate_filter.PurgedEvents`."""

    def __init__(self, conn: Connection[TupleRow], table: JournalTable) -> None:
        self._conn = conn
        self._table = table
        purged = parameter_safe(table.home, PURGED_TABLE)
        outbox = parameter_safe(table.home, table.read_table)
        self._digests = compose("outbox", "digests", outbox=outbox, digest=_digest(table))
        self._up_to = compose("read", "purged_up_to", purged=purged)
        self._among = compose("read", "purged_before", purged=purged)

    def up_to(self, persistence_ids: Collection[str]) -> Mapping[str, int]:
        return dict(self._conn.execute(self._up_to, {"pids": list(persistence_ids)}).fetchall())

    def among(self, events: Collection[RowKey]) -> Collection[RowKey]:
        pids, numbers = zip(*events, strict=True)
        params = {"pids": list(pids), "numbers": list(numbers)}
        return list(map(RowKey._make, self._conn.execute(self._among, params)))

    def digests(self, events: Collection[RowKey]) -> Sequence[CopyDigest]:
        pids, numbers = zip(*events, strict=True)
        params = {"pids": list(pids), "numbers": list(numbers)}
        return list(map(CopyDigest._make, self._conn.execute(self._digests, params)))

    def last_purged(self) -> Sequence[CopyDigest]:
        state = PostgresState(("", self._table.read_table), self._table)
        return digests_in(state.get_all(self._conn))

    def moves_rows(self) -> bool:
        params = {"journal": _name_of(self._table)}
        return self._conn.execute(compose("outbox", "is_partitioned"), params).fetchone() == (True,)
