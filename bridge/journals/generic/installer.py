"""The generic `Installer`: it creates bridge's own tables, and nothing else."""

from collections.abc import Sequence
from contextlib import closing
from functools import partial

from sqlalchemy import Connection, delete, func, insert, select
from sqlalchemy.schema import CreateTable, DropTable

from bridge.journals.generic.inspect import inspect_journal
from bridge.journals.generic.session import GenericSession
from bridge.journals.generic.state import GenericState
from bridge.journals.generic.tables import BridgeTables
from bridge.journals.ports.findings import Inspection
from bridge.journals.ports.journal import Installer
from bridge.journals.shared.messages import holds_events, refuse_role

__all__ = ["GenericInstaller"]

_refuse_role = partial(
    refuse_role,
    database="this database",
    instead="grant SELECT on bridge_events, and SELECT, INSERT and UPDATE on bridge_state",
)


class GenericInstaller(Installer):
    def __init__(self, app: str, name: str, url: str, tables: BridgeTables) -> None:
        self._relay = (app, name)
        self._url = url
        self._tables = tables

    def plan(self, relay_role: str | None) -> Sequence[str]:
        _refuse_role(relay_role)
        with self._session() as session, session.transaction() as connection:
            tables = self._tables.metadata.sorted_tables
            return [str(CreateTable(table).compile(connection)).strip() for table in tables]

    def install(self, relay_role: str | None) -> None:
        _refuse_role(relay_role)
        with self._session() as session:
            with session.transaction() as connection:
                self._tables.metadata.create_all(connection)
                self._begin_counting(connection)
            GenericState(self._tables, self._relay).system(session)

    def removal_plan(self, relay_role: str | None, *, drop_events: bool) -> Sequence[str]:
        _refuse_role(relay_role)
        kept = "" if drop_events else " -- only if it is empty"
        with self._session() as session, session.transaction() as connection:
            events, *others, state = (
                str(DropTable(table).compile(connection)).strip()
                for table in (self._tables.events, self._tables.counter, self._tables.state)
                if table is not None
            )
            return [events + kept, *others, f"{state} -- only if nothing else is in it"]

    def uninstall(self, relay_role: str | None, *, drop_events: bool) -> None:
        _refuse_role(relay_role)
        events, state = self._tables.events, self._tables.state
        with self._session() as session, session.transaction() as connection:
            has_table = connection.dialect.has_table
            if has_table(connection, events.name, schema=events.schema):
                if (
                    not drop_events
                    and connection.execute(select(events.c.ordering).limit(1)).first()
                ):
                    raise holds_events(events.fullname)
                events.drop(connection)
            if self._tables.counter is not None:
                self._tables.counter.drop(connection, checkfirst=True)
            if has_table(connection, state.name, schema=state.schema):
                for app, journal in (self._relay, ("", events.name)):
                    mine = (state.c.app == app) & (state.c.journal == journal)
                    connection.execute(delete(state).where(mine))
                if not connection.execute(select(func.count()).select_from(state)).scalar():
                    state.drop(connection)

    def inspect(self) -> Inspection:
        with self._session() as session:
            return inspect_journal(session, self._tables)

    def _begin_counting(self, connection: Connection) -> None:
        counter = self._tables.counter
        if counter is None or connection.execute(select(counter.c.id)).first():
            return
        last = connection.execute(select(func.max(self._tables.events.c.ordering))).scalar()
        connection.execute(insert(counter), {"id": 1, "last": last or 0})

    def _session(self) -> closing[GenericSession]:
        return closing(GenericSession(self._url, f"journal {self._tables.events.fullname}"))
