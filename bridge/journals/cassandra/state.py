"""`bridge_state` in Cassandra: a `StateTable`."""

from collections.abc import Mapping
from dataclasses import dataclass

from cassandra.cluster import Session

from bridge.core.model.cursor import JournalIdentity
from bridge.errors import SetupError
from bridge.journals.cassandra.session import cassandra_errors
from bridge.journals.cassandra.table import CassandraTable
from bridge.journals.ports.state import StateChange
from bridge.writer.cassandra_driver import bound

__all__ = ["CassandraState"]


@dataclass(frozen=True)
class CassandraState:
    """The rows of one relay, (app, journal). Updates are not atomic."""

    relay: tuple[str, str]
    table: CassandraTable

    def identity(self, session: Session, _: JournalIdentity | None) -> JournalIdentity:
        """Use the id of the journal's table, which changes when the table is recreated."""
        with cassandra_errors("looking up the journal's table"):
            where = (self.table.keyspace, self.table.table)
            found = session.execute(bound(session, self.table.state("table"), where)).one()
        if found is None:
            raise SetupError(
                f"Cassandra: there is no table {self.table.table} in the url's keyspace",
                "run `bridge init`, or correct keyspace and table",
                code="journal-unfit",
            )
        return JournalIdentity(str(found[0]), 0, None)

    def read(self, session: Session) -> Mapping[str, str]:
        with cassandra_errors("reading the witness"):
            rows = session.execute(bound(session, self.table.state("read"), self.relay))
            return {row[0]: row[1] for row in rows}

    def update(self, session: Session, change: StateChange) -> None:
        values = change(self.read(session))
        with cassandra_errors("writing a witness"):
            for pair in values.items():
                session.execute(bound(session, self.table.state("write"), (*self.relay, *pair)))
