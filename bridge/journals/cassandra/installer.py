"""The `Installer` for Cassandra."""

from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from functools import partial

from cassandra.cluster import Session

from bridge.errors import UnavailableError
from bridge.journals.cassandra.deletions import CassandraDeletions, notes_partitions
from bridge.journals.cassandra.inspect import has_table, inspect, wrong_columns
from bridge.journals.cassandra.session import CassandraSession, cassandra_errors
from bridge.journals.cassandra.table import CassandraTable
from bridge.journals.ports.findings import Inspection, refuse
from bridge.journals.ports.journal import Installer
from bridge.journals.shared.messages import holds_events, refuse_role
from bridge.journals.watermark.install import noting_deletions

__all__ = ["CassandraInstaller"]

_refuse_role = partial(
    refuse_role,
    database="Cassandra",
    instead="grant SELECT on the keyspace and MODIFY on bridge_state",
)


class CassandraInstaller(Installer):
    """Creates bridge's tables for the relay (app, journal); the keyspace must already exist."""

    def __init__(self, relay: tuple[str, str], url: str, table: CassandraTable) -> None:
        self._relay = relay
        self._url = url
        self._table = table

    def plan(self, relay_role: str | None) -> Sequence[str]:
        _refuse_role(relay_role)
        with self._session() as session:
            refuse(wrong_columns(session, self._table))
        own = ["make_events", "make_index"] if self._table.layout == "bridge" else []
        return [*map(self._table.statement, own), self._table.state("make")]

    def install(self, relay_role: str | None) -> None:
        for statement in self.plan(relay_role):
            self._change(statement)
        if self._table.layout != "bridge":
            with noting_deletions(), self._session() as session:
                # With a wrong partition size, existing events would look deleted.
                if not inspect(session, self._table).errors:
                    CassandraDeletions(self._relay, session, self._table).note_at_init()

    def removal_plan(self, relay_role: str | None, *, drop_events: bool) -> Sequence[str]:
        _refuse_role(relay_role)
        app, journal = (part.replace("'", "''") for part in self._relay)
        state = f"{self._table.keyspace}.bridge_state"
        names = "', '".join([journal, *(name for _, name in notes_partitions((app, journal)))])
        forget = f"DELETE FROM {state} WHERE app = '{app}' AND journal IN ('{names}')"
        drop = self._table.state("drop") + " -- only if it is empty"
        return [*self._drops(drop_events=drop_events), forget, drop]

    def uninstall(self, relay_role: str | None, *, drop_events: bool) -> None:
        _refuse_role(relay_role)
        with self._session() as session:
            own = self._table.layout == "bridge" and has_table(
                session, self._table, self._table.table
            )
            if own and not drop_events and session.execute(self._any_event()).one():
                raise holds_events(self._table.table)
        for statement in self._drops(drop_events=True):
            self._change(statement)
        with self._session() as session:
            if not has_table(session, self._table, "bridge_state"):
                return
            forget = session.prepare(self._table.state("forget"))
            for partition in (self._relay, *notes_partitions(self._relay)):
                session.execute(forget, partition)
            empty = session.execute(self._table.state("others")).one() is None
        if empty:
            self._change(self._table.state("drop"))

    def inspect(self) -> Inspection:
        with self._session() as session:
            return inspect(session, self._table)

    def _drops(self, *, drop_events: bool) -> list[str]:
        if self._table.layout != "bridge":
            return []
        kept = "" if drop_events else " -- only if it is empty"
        return [self._table.statement("drop_index"), self._table.statement("drop_events") + kept]

    def _any_event(self) -> str:
        return f"SELECT persistence_id FROM {self._table.full_name} LIMIT 1"

    def _change(self, statement: str) -> None:
        """Change the schema, and wait until all nodes have it."""
        with self._session() as session:
            pending = session.execute_async(statement.partition(" --")[0], timeout=60)
            pending.result()
            if not pending.is_schema_agreed:
                raise UnavailableError(
                    "Cassandra: the nodes do not agree on the schema yet",
                    "see `nodetool describecluster`; then run the command again",
                    code="database-unavailable",
                )

    @contextmanager
    def _session(self) -> Iterator[Session]:
        with (
            closing(CassandraSession(self._url)) as cluster,
            cassandra_errors(f"journal {self._relay[1]}"),
        ):
            yield cluster.connect()
