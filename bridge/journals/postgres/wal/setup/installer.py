"""The `Installer` for the `wal` ordering.

It adds nothing to a third-party table: it creates a publication, a slot and bridge's own tables.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace

from psycopg import Connection, sql
from psycopg.rows import TupleRow

from bridge.core.model.positions import Position, WalPosition
from bridge.journals.log.gap import (
    LOG_GAP_KEY,
    UNREAD_KEY,
    log_start_record,
    unread_flag,
    warn_of_gap,
)
from bridge.journals.ports.findings import Inspection, refuse
from bridge.journals.ports.risks import Risk
from bridge.journals.ports.start import StartRecord
from bridge.journals.postgres.db import catalog
from bridge.journals.postgres.db.connection import connect, is_pooled
from bridge.journals.postgres.db.home import located
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.setup import ddl
from bridge.journals.postgres.setup import plan_and_apply as install
from bridge.journals.postgres.setup.install_step import Names
from bridge.journals.postgres.setup.installer import PostgresInstaller
from bridge.journals.postgres.setup.placement import placed
from bridge.journals.postgres.wal.publication.member_watch import accept_members
from bridge.journals.postgres.wal.publication.table_watch import tables_of
from bridge.journals.postgres.wal.publication.unlisted_tables import check_unlisted
from bridge.journals.postgres.wal.setup.checks import check_publisher, check_server
from bridge.journals.postgres.wal.setup.listing import listing_of
from bridge.journals.postgres.wal.setup.queue_table import queue_statement
from bridge.journals.postgres.wal.setup.risks import wal_risks
from bridge.journals.postgres.wal.setup.slot_creation import (
    create_publication,
    create_slot,
    enable_failover,
    failover_statements,
    relist_rows,
    removal_statements,
    slot_statements,
)
from bridge.journals.postgres.wal.slot import WalDatabase, damage
from bridge.journals.shared.messages import holds_events, warn_of_risks

__all__ = ["WalInstaller"]


class WalInstaller(PostgresInstaller):
    """Installs for the reader that the table names."""

    def plan(self, relay_role: str | None) -> Sequence[str]:
        with self._with_slot(placed) as database:
            base = install.plan_for(database.conn, self._table, relay_role, standbys=self._standbys)
            self._require_distinct_events(database)
            if _is_intact(database):
                slot = failover_statements(database)
            else:
                slot = slot_statements(database, self._url)
            return (*base, *_tables(database, relay_role), *slot)

    def install(self, relay_role: str | None) -> None:
        """Leave an intact slot alone. Any other gets a new publication and a new backfill."""
        with self._with_slot(placed) as database:
            self._require_replication(database.conn)
            unfit = tables_of(database).problem(self._table.display_name)
            refuse([*check_server(database.conn), unfit])
            refuse(check_publisher(database.conn, self._table))
            self._require_distinct_events(database)
            if not _is_intact(database):
                self._try_replication()
            install.install(database.conn, self._table, relay_role, self._start, self._standbys)
            for statement in _tables(database, relay_role):
                database.conn.execute(statement.encode())
            if is_intact := _is_intact(database):
                enable_failover(database, self._url)
            else:
                _record_gap(database)
                create_publication(database)
                # First, because nothing else stops an older cursor on a slot that is kept.
                database.execute("forget_witnesses")
                create_slot(database, self._url, self._start)
                warn_of_risks(check_unlisted(database))
            if self._table.is_pattern:
                accept_members(database, is_new_slot=not is_intact)

    def removal_plan(self, relay_role: str | None, *, drop_events: bool) -> Sequence[str]:
        with self._with_slot() as database:
            rest = ddl.removal(self._table, relay_role, drop_events, self._table.reader)
            return (*removal_statements(database), *rest.statements)

    def uninstall(self, relay_role: str | None, *, drop_events: bool) -> None:
        """Drop the slot first, because it retains WAL."""
        with self._with_slot() as database:
            if not drop_events:
                _require_no_events(database.conn, self._table)
            for statement in removal_statements(database):
                database.conn.execute(statement.encode())
            install.uninstall(database.conn, self._table, relay_role, drop_events, self._relay)

    def inspect(self) -> Inspection:
        with self._with_slot() as database:
            self._require_replication(database.conn)
            return self._inspect(database.conn)

    def risks(self) -> Sequence[Risk]:
        """Implement `SeesRisks`."""
        with self._with_slot() as database:
            return list(wal_risks(database.conn, self._table))

    def is_in_use(self) -> bool:
        """Implement `SeesRisks`."""
        with self._with_slot() as database:
            return database.installed_slot() is not None

    def bypassed(self, limit: int) -> int:  # noqa: ARG002
        """Return 0: there is no trigger."""
        return 0

    def objects(self) -> Sequence[str]:
        with self._with_slot() as database:
            return catalog.objects(
                database.conn, self._table, self._table.own_schema_name, slot=database.slot
            )

    def only_in_log(self, position: Position | None) -> int:
        with self._with_slot() as database:
            if not _is_intact(database):
                return 0
            retained = WalPosition(database.slot_status().confirmed or 0)
            start = max(position, retained) if isinstance(position, WalPosition) else retained
            return listing_of(database, self._url).count_only_in_log(start)

    def renew_backfill(self) -> None:
        """List the table again if the slot has advanced, and keep the witnesses."""
        with self._with_slot() as database:
            slot, now = database.recorded_slot(), database.slot_status()
            if slot and (now.confirmed or 0) > slot.began and self._table.layout.sequence_nr:
                create_slot(database, self._url, self._start)

    def deleted_from_backfill(self, after: int) -> int:
        with self._with_slot() as database:
            return listing_of(database, self._url).count_deleted(after)

    def log_gap(self, position: Position | None) -> str | None:
        with self._with_slot() as database:
            if (slot := database.installed_slot()) is None:
                return None
            now = database.slot_status()
            if (why := database.read_state(LOG_GAP_KEY)) or now.is_sealed:
                return why or None
            if why := damage(slot, now):
                return why
        if isinstance(position, WalPosition) and (now.confirmed or 0) > position.lsn:
            return "its replication slot was recreated, or advanced by another client"
        return None

    def accept_log_gap(self) -> None:
        with self._with_slot() as database:
            if database.read_state(LOG_GAP_KEY):
                database.write_state(LOG_GAP_KEY, "")

    def start_record(self) -> StartRecord:
        with self._with_slot() as database:
            state = database.state()
            slot, now = database.recorded_slot(), database.slot_status()
        record = log_start_record(state, state.get(LOG_GAP_KEY))
        has_backfill = slot is not None and (now.confirmed or 0) <= slot.began
        return record if has_backfill else replace(record, has_unknown_age=False)

    def relist_rows(self, position: Position | None, used: int, /) -> None:
        """Implement `RelistsRows`."""
        is_stale = isinstance(position, WalPosition) and self.deleted_from_backfill(0) > 0
        with self._with_slot() as database:
            if _is_intact(database):
                relist_rows(database, self._url, self._start, used, is_stale=is_stale)

    def _require_distinct_events(self, database: WalDatabase) -> None:
        """Refuse a first backfill that would drop events. An installed journal gets a warning."""
        if self._start != "now" and database.installed_slot() is None:
            install.require_distinct_events(database.conn, self._table)

    def _require_replication(self, conn: Connection[TupleRow]) -> None:
        """Raise `SetupError` if a pooler does not pass replication connections through."""
        if is_pooled(conn):
            self._try_replication()

    def _try_replication(self) -> None:
        connect(self._url, "bridge install", replication=True).close()

    @contextmanager
    def _with_slot(
        self, locate: Callable[[Connection[TupleRow], JournalTable], JournalTable] = located
    ) -> Iterator[WalDatabase]:
        with self._connection() as conn:
            self._table = locate(conn, self._table)
            yield WalDatabase(conn, self._table)


def _record_gap(database: WalDatabase) -> None:
    """Record why the slot is replaced. `WalSeal` knows whether a seal has left a gap."""
    slot, now = database.recorded_slot(), database.slot_status()
    if slot is not None and not now.is_sealed and (why := damage(slot, now)):
        warn_of_gap(database.table.display_name, why)
        state = database.state()
        if not state.get(LOG_GAP_KEY):
            database.write_state(UNREAD_KEY, unread_flag(state))
        database.write_state(LOG_GAP_KEY, why)


def _tables(database: WalDatabase, relay_role: str | None) -> tuple[str, ...]:
    created = database.statement("create_before"), queue_statement(database.table, "create_queue")
    if relay_role is None:
        return created
    role = sql.Identifier(relay_role)
    on_queue = queue_statement(database.table, "grant_queue", role=role)
    return (*created, database.statement("grant_before", role=role), on_queue)


def _require_no_events(conn: Connection[TupleRow], table: JournalTable) -> None:
    """Refuse while the slot still exists; the removal checks again under its lock."""
    exists = table.layout.is_own and catalog.relation(conn, table.schema, table.table)
    if exists and Names(table).query(conn, "has_rows").fetchone() == (True,):
        raise holds_events(table.display_name)


def _is_intact(database: WalDatabase) -> bool:
    """Return whether the slot can deliver everything that was written since its creation."""
    slot = database.installed_slot()
    return slot is not None and damage(slot, database.slot_status()) is None
