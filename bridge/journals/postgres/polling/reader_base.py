"""The base of the readers for `snapshot` and `gaps`, which also work without WAL functions."""

from dataclasses import replace

from psycopg import Connection
from psycopg.rows import TupleRow

from bridge.core.model.cursor import Cursor, JournalIdentity
from bridge.journals.postgres.db.commit_markers import CommitBarrier
from bridge.journals.postgres.db.durability import DurabilityBarrier
from bridge.journals.postgres.db.reader_base import PostgresReader
from bridge.journals.postgres.db.wal_functions import require_wal_functions
from bridge.journals.shared.restores.witness import NO_TIMELINE
from bridge.logs import get_logger

__all__ = ["PollingReader"]

_log = get_logger("bridge.journals")


class PollingReader(PostgresReader):
    """Chooses the durability barrier for each connection."""

    def _establish(self, conn: Connection[TupleRow], cursor: Cursor | None) -> JournalIdentity:
        """Check the cursor's identity, or write a first witness; then choose the barrier."""
        identity = self._witness.establish(conn, cursor.identity if cursor else None)
        if identity.timeline != NO_TIMELINE:
            self._barrier.reset(identity.timeline)
            self._durability = self._barrier
            return identity
        is_relay = self._options.writes_checkpoint
        if is_relay and not self._durability.writes:
            _log.info("reads_confirmed_by_commits", table=self.display_name)
        self._durability = barrier = CommitBarrier(
            self._markers(),
            self._options.shard.number,
            identity.log,
            leaves_markers=is_relay,
            standbys=self._standby_barrier(conn),
        )
        _, position = barrier.now(conn)
        if is_relay and identity.log is None:  # covers a first witness, or a cursor with an LSN
            barrier.wait_for(conn, position)
        return replace(identity, log=barrier.log(position))

    def _standby_barrier(self, conn: Connection[TupleRow]) -> DurabilityBarrier | None:
        if self._standbys in (0, "synchronous"):
            return None
        require_wal_functions(conn, "standbys")
        return DurabilityBarrier(self._standbys)
