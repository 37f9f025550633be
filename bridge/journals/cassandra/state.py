"""Identity of a keyspace's journal, and the witness that a restored copy of it lacks."""

from collections.abc import Mapping

from cassandra.cluster import Session

from bridge.core.model.cursor import JournalIdentity
from bridge.errors import SetupError
from bridge.journals.cassandra.session import cassandra_errors
from bridge.journals.cassandra.table import CassandraTable
from bridge.journals.shared.witness import new_token, renewed, require_same
from bridge.writer.cassandra_driver import bound

__all__ = ["StateKeeper"]


class StateKeeper:
    """Reads and writes `bridge_state` for one shard of one journal.

    Args:
        relay: (app, journal).
    """

    def __init__(self, relay: tuple[str, str], table: CassandraTable, shard: int) -> None:
        self._relay = relay
        self._table = table
        self._shard = shard

    def establish(self, session: Session, named: JournalIdentity | None) -> JournalIdentity:
        """Make sure that it is the journal that a cursor names; without one write a witness."""
        found = JournalIdentity(self._system(session), 0, None)
        if named is None:
            return self.renew(session, found)
        require_same(self._relay, named, found, set(self._witnesses(session).values()))
        return named

    def renew(self, session: Session, committed: JournalIdentity) -> JournalIdentity:
        """See :meth:`bridge.journals.ports.journal.JournalReader.renew_witness`."""
        present = self._witnesses(session)
        identity, values = renewed(committed, present, self._shard, new_token())
        with cassandra_errors("writing a witness"):
            write = self._table.state("write")
            # The one before first: a relay that dies in between leaves its cursor's witness valid.
            for key in sorted(values, key=lambda key: not key.endswith("_previous")):
                session.execute(bound(session, write, (*self._relay, key, values[key])))
        return identity

    def _system(self, session: Session) -> str:
        """The id of the journal's table: it is another one when the table is made anew."""
        with cassandra_errors("asking for the journal's table"):
            where = (self._table.keyspace, self._table.table)
            found = session.execute(bound(session, self._table.state("table"), where)).one()
        if found is None:
            raise SetupError(
                f"Cassandra: there is no table {self._table.table} in the url's keyspace",
                "run `bridge init`, or correct keyspace and table",
                code="journal-unfit",
            )
        return str(found[0])

    def _witnesses(self, session: Session) -> Mapping[str, str]:
        with cassandra_errors("reading the witness"):
            rows = session.execute(bound(session, self._table.state("read"), self._relay))
            return {key: value for key, value in rows if key.startswith("witness")}
