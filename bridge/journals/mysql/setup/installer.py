"""The `Installer` for MySQL and MariaDB; each call opens its own connection."""

import json
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from bridge.journals.mysql.binlog.setup.checks import check_dump
from bridge.journals.mysql.binlog.setup.numbered_start import start_of
from bridge.journals.mysql.binlog.setup.start import BinlogStart
from bridge.journals.mysql.db.catalog import columns, engine_of, key_index
from bridge.journals.mysql.db.outbox_table import no_primary_key
from bridge.journals.mysql.db.required_columns import has_unique_key
from bridge.journals.mysql.db.session import MysqlSession, connect
from bridge.journals.mysql.db.state import read_state, write_state
from bridge.journals.mysql.db.statements import load
from bridge.journals.mysql.db.table import BEFORE_TABLE, QUEUE_TABLE, STATE_TABLE, MysqlTable
from bridge.journals.mysql.setup.ddl import Ddl, MysqlStep
from bridge.journals.mysql.setup.definer import Definer
from bridge.journals.mysql.setup.inspect import check_primary, inspect, preconditions
from bridge.journals.mysql.setup.lock_retry import execute
from bridge.journals.mysql.setup.older_rows import count_deleted, list_older_rows
from bridge.journals.mysql.setup.relay_user import check_privileges, check_temporary_tables, grant
from bridge.journals.mysql.setup.trigger_change import Migrate, TriggerChange, require_own_triggers
from bridge.journals.mysql.setup.trigger_check import INSTALLED_TIME, Triggers
from bridge.journals.mysql.setup.unnumbered_events import count_unlisted, record_keys
from bridge.journals.ports.findings import (
    Finding,
    Inspection,
    duplicate_key,
    no_unique_key,
    refuse,
    warning,
)
from bridge.journals.ports.journal import Installer
from bridge.journals.shared.factories import SqlTarget
from bridge.journals.shared.lock_retry import LockRetry
from bridge.journals.shared.messages import holds_events, missed_rows, warn_of_risks
from bridge.journals.shared.restores.witness import new_token

__all__ = ["MysqlInstaller"]

_UNLOCK = MysqlStep(load("install", "unlock"))


class MysqlInstaller(Installer):
    def __init__(self, target: SqlTarget[MysqlTable], migrate: Migrate | None = None) -> None:
        self._migrate = migrate
        self._relay = target.relay
        self._url = target.url
        self._table = target.table
        self._start = target.start

    def plan(self, relay_role: str | None) -> Sequence[str]:
        with self._connection() as (session, ddl):
            self._precheck(session, ddl, relay_role)
            change = TriggerChange(session, self._table, ddl)
            steps = change.steps(self._start, self._migrate)
            locked = [ddl.lock(), *steps, _UNLOCK] if change.needs_lock else steps
            before = [*change.preparation(), *ddl.tables(), *ddl.grants(relay_role)]
            return [step.sql for step in (*before, *locked, *change.probe_steps(relay_role))]

    def install(self, relay_role: str | None) -> None:
        with self._connection() as (session, ddl):
            self._precheck(session, ddl, relay_role)
            self._change(session, ddl, relay_role)
            self._record(session, ddl)
            if self._table.reader is not None:
                start_of(session, self._url, self._table, ddl.statements).renew(self._start)

    def removal_plan(self, relay_role: str | None, *, drop_events: bool) -> Sequence[str]:
        """`bridge_state` is dropped only if it is empty afterwards."""
        with self._connection() as (_, ddl):
            kept = "" if drop_events or not self._table.layout.is_own else " -- only if it is empty"
            before = [step.sql for step in ddl.revocation(relay_role)]
            tables = [step.sql for step in ddl.removal()]
            after = [step.sql for step in (*ddl.delete_relay_state(self._relay), ddl.drop_state())]
            if self._table.reader is not None:
                before += ddl.drop_backfill_list()
            return [*before, *tables[:-1], *(text + kept for text in tables[-1:]), *after]

    def uninstall(self, relay_role: str | None, *, drop_events: bool) -> None:
        with self._connection() as (session, ddl):
            require_own_triggers(Triggers(session, self._table), self._table)
            if not drop_events:
                self._require_no_events(session, ddl)
            self._execute(session, [*ddl.revocation(relay_role), *ddl.removal()])
            if engine_of(session, STATE_TABLE) is None:
                return
            if self._table.reader is not None and engine_of(session, BEFORE_TABLE) is not None:
                BinlogStart(session, self._url, self._table, ddl.statements).forget()
                if session.value(load("binlog", "before_is_empty")):
                    session.rows(load("binlog", "drop_before"))
            has_queue = self._table.reader is not None and engine_of(session, QUEUE_TABLE)
            if has_queue and session.value(load("outbox_table", "queue_is_empty")):
                session.rows(load("outbox_table", "drop_queue"))
            self._execute(session, ddl.delete_relay_state(self._relay))
            if session.value(load("state", "is_empty")):
                self._execute(session, [ddl.drop_state()])

    def inspect(self) -> Inspection:
        with self._connection() as (session, ddl):
            inspection = inspect(session, self._table)
            found = inspection.findings
            if not inspection.errors:
                found += tuple(check_privileges(session, ddl))
                found += tuple(self._check_temporary_tables(session))
                if self._table.reader:
                    found += tuple(check_dump(session, self._url, self._table))
            definer = Definer(session, self._table, Triggers(session, self._table))
            return Inspection((*found, *definer.findings()))

    def objects(self) -> Sequence[str]:
        with self._connection() as (session, _):
            params = {"table": self._table.table, "uses_triggers": bool(self._table.triggers)}
            return [name for (name,) in session.rows(load("catalog", "objects"), params)]

    def copies_missed_rows(self) -> bool:
        with self._connection() as (session, ddl):
            refuse(preconditions(session, self._table))
            change = TriggerChange(session, self._table, ddl)
            return change.cause is not None and not change.leaves_rows

    def bypassed(self, limit: int) -> int:
        """Count rows without a copy whose time is later than any that existed at installation.

        Without sequence numbers, count the rows whose keys the trigger has not listed.
        """
        with self._connection() as (session, ddl):
            if self._table.is_unnumbered:
                return count_unlisted(session, self._table, ddl.statements, limit)
            state = read_state(session, "", self._table.table)
            if self._table.install is None or INSTALLED_TIME not in state:
                return 0
            params = {"installed": int(state[INSTALLED_TIME]), "limit": limit}
            return int(session.value(ddl.statements.get("install", "bypassed"), params))

    def accept_bypassed(self) -> None:
        with self._connection() as (session, ddl):
            newest = session.value(ddl.statements.get("install", "newest_time"))
            write_state(session, ("", self._table.table), {INSTALLED_TIME: str(newest)})

    def deleted_from_backfill(self, after: int) -> int:
        if self._table.reader is None and self._start == "now":  # listed, but not to be published
            return 0
        with self._connection() as (session, _):
            return count_deleted(session, self._table, after)

    def _change(self, session: MysqlSession, ddl: Ddl, relay_role: str | None) -> None:
        change = TriggerChange(session, self._table, ddl)
        # It raises for unfixable problems before any change.
        steps = change.steps(self._start, self._migrate)
        if change.cause is not None:
            hint = "run `bridge cursors reanchor` if a relay asks"
            warn_of_risks([missed_rows(self._table.table, hint)])
        if change.leaves_rows:
            what = (
                f"the rows that were written to {self._table.table} without the trigger "
                "cannot be told from the others, so they are not published"
            )
            warn_of_risks([warning(what, "insert them again")])
        self._execute(session, [*change.preparation(), *ddl.tables()])
        change.require_capable_user()
        grant(session, ddl, relay_role)  # first, so that a refusal leaves no trigger behind
        if change.needs_lock:
            self._execute(session, [ddl.lock()])
            # Rows may have been written since the first check.
            locked = TriggerChange(session, self._table, ddl, change)
            steps = [*locked.steps(self._start, self._migrate), _UNLOCK]
        self._execute(session, [*steps, *change.probe_steps(relay_role)])

    def _check_temporary_tables(self, session: MysqlSession) -> Iterator[Finding]:
        has_run = "witness" in read_state(session, *self._relay)  # its backfill may be over
        backfills = self._start != "now" and not has_run
        return check_temporary_tables(session, self._table, backfills=backfills)

    def _precheck(self, session: MysqlSession, ddl: Ddl, relay_role: str | None) -> None:
        """Refuse a table or server that cannot work."""
        table = self._table
        refuse(check_primary(session))
        refuse(preconditions(session, table))
        found = columns(session, table.table)
        if table.cleans_up and not key_index(session, table.table, found):
            raise no_primary_key(table.table)
        refuse(check_dump(session, self._url, table) if table.reader else ())
        # Only a warning: the relay may be another user, who is granted its privileges by hand.
        if not relay_role:
            warn_of_risks(check_temporary_tables(session, table, backfills=False))
        if has_unique_key(session, table):
            return
        if "install" not in Triggers(session, table).state:
            for key in session.rows(ddl.statements.get("install", "duplicate_key")):
                raise duplicate_key(table.table, *key)
        warn_of_risks([no_unique_key(table.table, table.layout.key)])

    def _execute(self, session: MysqlSession, steps: Sequence[MysqlStep]) -> None:
        for step in steps:
            execute(session, step, self._table.table, LockRetry())

    def _record(self, session: MysqlSession, ddl: Ddl) -> None:
        table = self._table
        what = {"layout": table.layout_name, "install": table.install, "table": table.table}
        values = {"install": json.dumps(what), "system": new_token()}
        known = read_state(session, "", table.table)
        if table.install is not None and INSTALLED_TIME not in known:  # it reads the whole table
            newest = session.value(ddl.statements.get("install", "newest_time"))
            values[INSTALLED_TIME] = str(newest)
        write_state(session, ("", table.table), values, once=True)
        Triggers(session, table).record()
        list_older_rows(session, self._url, table, ddl.statements)
        record_keys(session, table, ddl.statements)

    def _require_no_events(self, session: MysqlSession, ddl: Ddl) -> None:
        table = self._table
        if not table.layout.is_own or engine_of(session, table.table) is None:
            return
        if session.value(ddl.statements.get("install", "has_rows")):
            raise holds_events(table.table)

    @contextmanager
    def _connection(self) -> Iterator[tuple[MysqlSession, Ddl]]:
        with connect(self._url, f"journal {self._table.table}") as session:
            yield session, Ddl(session, self._table)
