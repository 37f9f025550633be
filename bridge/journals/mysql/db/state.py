"""Is this the database that the cursor was written for, and has it kept everything since?

A database has no identifier of its own, so it gets a random one, in `bridge_state`. Replicas have
that, too: the server stands for the history that it writes. A database restored on the same server
keeps both: only the missing witness tells.
"""

import hashlib
from collections.abc import Callable, Mapping

from bridge.core.model.cursor import JournalIdentity
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.statements import load
from bridge.journals.shared.interruptions import require_uninterrupted
from bridge.journals.shared.witness import new_token, renewed, require_same

__all__ = ["IdentityKeeper", "read_state", "timeline", "write_state"]

_SYSTEM = "system"


def timeline(session: MysqlSession) -> int:
    """Tells servers apart: MariaDB's `server_id`, or 48 bits of a hash of MySQL's `server_uuid`.

    A server that is made from a backup or a clone of MySQL often keeps the `server_id`.
    """
    if session.is_mariadb:
        return int(session.value("SELECT @@server_id"))
    uuid = str(session.value("SELECT @@server_uuid"))
    return int.from_bytes(hashlib.sha256(uuid.encode()).digest()[:6])


def read_state(session: MysqlSession, app: str, journal: str) -> dict[str, str]:
    """What is remembered under these keys."""
    return dict(session.rows(load("state", "read"), {"app": app, "journal": journal}))


def write_state(
    session: MysqlSession, relay: tuple[str, str], values: Mapping[str, str], *, once: bool = False
) -> None:
    """Remember values for (app, journal); with `once`, what is there already stays."""
    statement = load("state", "write_once" if once else "write")
    app, journal = relay
    for key, value in values.items():
        session.rows(statement, {"app": app, "journal": journal, "key": key, "value": value})


class IdentityKeeper:
    """Reads and checks the identity of a journal's database, and keeps its witness.

    Args:
        relay: (app, journal): whose witness.
        table: the journal's table, under which the database's id is kept.
        token: makes a fresh witness or id.
        shard: whose witness.
    """

    def __init__(
        self,
        relay: tuple[str, str],
        table: str,
        token: Callable[[], str] = new_token,
        shard: int = 0,
    ) -> None:
        self._relay = relay
        self._table = table
        self._token = token
        self._shard = shard

    def establish(self, session: MysqlSession, named: JournalIdentity | None) -> JournalIdentity:
        """The identity to go on with: the cursor's if it is this database's, else a first one.

        Raises:
            OperatorError: the database is not the one that the cursor was written for.
        """
        found = JournalIdentity(self._system(session), timeline(session), None)
        if named is None:
            return self.renew(session, found)
        require_uninterrupted(self._table, named.system, read_state(session, "", self._table))
        require_same(self._relay, named, found, set(self._witnesses(session).values()))
        return named

    def renew(self, session: MysqlSession, committed: JournalIdentity) -> JournalIdentity:
        """Write a fresh witness; the one in `committed` stays valid beside it."""
        with session.transaction():
            # One relay after the other. A row that is there is locked without the gap beside it, in
            # which another relay may want to write.
            session.rows(load("state", "lock"), {"journal": self._table})
            present = self._witnesses(session)
            identity, values = renewed(committed, present, self._shard, self._token())
            write_state(session, self._relay, values)
        return identity

    def _witnesses(self, session: MysqlSession) -> dict[str, str]:
        state = read_state(session, *self._relay)
        return {key: value for key, value in state.items() if key.startswith("witness")}

    def _system(self, session: MysqlSession) -> str:
        found = read_state(session, "", self._table).get(_SYSTEM)
        if found is None:
            write_state(session, ("", self._table), {_SYSTEM: self._token()}, once=True)
            found = read_state(session, "", self._table)[_SYSTEM]
        return found
