"""The connections, the witness and the durability barrier, which every ordering's reader needs."""

from contextlib import AbstractContextManager

from psycopg import Connection
from psycopg.rows import TupleRow

from bridge.core.model.cursor import JournalIdentity
from bridge.core.model.positions import BackfillPosition
from bridge.journals.ports.backend import ReaderOptions
from bridge.journals.ports.findings import refuse
from bridge.journals.postgres.db.commit_markers import MarkerRows
from bridge.journals.postgres.db.connection import (
    check_primary,
    connect,
    database_errors,
    interrupt,
    own_session,
)
from bridge.journals.postgres.db.durability import Barrier, DurabilityBarrier
from bridge.journals.postgres.db.read_queries import ReadQueries
from bridge.journals.postgres.db.state import PostgresState
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.shared.factories import SqlTarget
from bridge.journals.shared.restores.witness import Witness

__all__ = ["PostgresReader"]


class PostgresReader:
    """The base of the readers, which connect to the writable primary."""

    def __init__(self, target: SqlTarget[JournalTable], options: ReaderOptions) -> None:
        self._url = target.url
        self._table = table = target.table
        self.display_name = table.display_name
        self._start = target.start
        self._standbys = target.standbys
        self._options = options
        self._limits = options.limits
        self._label = f"bridge relay {'/'.join(target.relay)}"
        self._state = PostgresState(target.relay, table)
        self._witness = Witness(self._state, shard=options.shard.number)
        self._barrier = DurabilityBarrier(
            target.standbys, lambda conn: self._markers().flush(conn, options.shard.number)
        )
        self._durability: Barrier = self._barrier  # a polling reader may choose another
        self._queries = ReadQueries(table, options.limits)
        self._connections: list[Connection[TupleRow]] = []

    def interrupt(self) -> None:
        interrupt(*self._connections)

    def close(self) -> None:
        while self._connections:
            self._connections.pop().close()

    def _connect(self, purpose: str = "", *, unfiltered: bool = False) -> Connection[TupleRow]:
        """Open a connection that `interrupt` and `close` cover; `purpose` ends its name."""
        conn = connect(self._url, self._label + purpose, unfiltered=unfiltered)
        self._connections.append(conn)
        with self._errors("opening"):  # first: a standby would fail other checks with other codes
            refuse(check_primary(conn))
            if not purpose:  # the long queries of a catch-up need plans for their values
                own_session(conn)
        return conn

    def _markers(self) -> MarkerRows:
        return self._state.markers(synchronous=self._standbys == "synchronous")

    def _errors(self, doing: str = "reading") -> AbstractContextManager[None]:
        return database_errors(f"{doing} journal {self.display_name}")

    def _renew(self, conn: Connection[TupleRow], committed: JournalIdentity) -> JournalIdentity:
        with database_errors("writing the witness"):
            identity = self._witness.renew(conn, committed)
            self._durability.wait_for_witness(conn)
            return identity

    def _backfill_beginning(self, conn: Connection[TupleRow]) -> BackfillPosition:
        """Return the first position: by time, unless times decrease within an entity."""
        query = self._queries.times_go_back()
        row = conn.execute(query.text, query.params).fetchone()
        return BackfillPosition(by_entity=bool(row and row[0]))
