"""Seal a journal of logical decoding messages, by revoking CONNECT on its database.

Nothing less refuses a message: a read-only transaction may write one, and a changed privilege of
the function makes `pg_upgrade` fail across version 17, which gave it another argument.
"""

from collections.abc import Collection
from shlex import quote

from psycopg import sql

from bridge.errors import OperatorError, SetupError
from bridge.journals.postgres.db.connection import is_pooled
from bridge.journals.postgres.db.statements import compose, load
from bridge.journals.postgres.wal.slot import WalDatabase
from bridge.retry import attempts

__all__ = ["Lockout", "lockout_statement"]

_FILE = "message_seal"
_MAX_NAMED = 5

_ENDING_S = 2.0
"""How long a session may take to end after its client has gone, or to finish its login."""


def lockout_statement(database: WalDatabase, name: str) -> str:
    """Return a statement of `message_seal.sql` for a journal."""
    parts = {part: sql.SQL(compose(_FILE, part)) for part in ("markers", "grants")}
    return compose(_FILE, name, seal=sql.Literal(database.seal), **parts)


class Lockout:
    """Keeps out every role but superusers, and the first role to seal and its members.

    Args:
        accepted: the roles that the operator knows to write no message.
    """

    def __init__(self, database: WalDatabase, accepted: Collection[str]) -> None:
        self._conn = database.conn
        self._database = database
        self._accepted = accepted
        self._journal = f"journal {database.table.display_name}"

    def gap(self) -> str | None:
        """Return why a writer may get in; None if the lockout is in place."""
        if not self._is_marked():
            return f"its database lacks the schema {self._database.seal}"
        if roles := self._unaccepted():
            return f"the roles {', '.join(roles)} can connect to its database"
        return None

    def check(self) -> None:
        """Raise what `apply` would, but lock nobody out."""
        [(database, owner, is_owner)] = self._conn.execute(load(_FILE)["owner"].encode())
        if not is_owner:
            raise SetupError(
                f"{self._journal} is sealed by revoking CONNECT on database {database}, which role "
                f"{self._conn.info.user} does not own",
                f"run this command and those after the upgrade as {owner}, or as a member of it",
                code="database-privilege",
            )
        with self._conn.transaction(force_rollback=True):
            admitted = self._lock_out()
        self._require_no_sessions(admitted)

    def apply(self) -> None:
        """Revoke CONNECT. If this raises, the caller must `lift` it.

        Raises:
            OperatorError: a role that is not accepted can connect, or a client is connected.
        """
        with self._conn.transaction():
            admitted = self._lock_out()
        self._require_no_sessions(admitted)

    def lift(self) -> bool:
        """Restore the grants, unless another journal is sealed; return whether this one was."""
        if is_marked := self._is_marked():
            self._conn.execute(lockout_statement(self._database, "let_in").encode())
        return is_marked

    def _lock_out(self) -> list[str]:
        """Return the roles that can still connect."""
        self._conn.execute(lockout_statement(self._database, "lock_out").encode())
        if roles := self._unaccepted():
            flags = " ".join(f"--accept-loss-from {quote(role)}" for role in self._admitted())
            raise OperatorError(
                f"{self._journal}: a seal cannot lock out the roles {', '.join(roles)}; a message "
                "that one of them writes before `bridge init` has run again is lost undetected",
                "give the writers another role, or make sure that they stay stopped; then add "
                f"`{flags}`",
                code="command-refused",
            )
        return self._admitted()

    def _require_no_sessions(self, admitted: list[str]) -> None:
        pooled = sql.Literal(is_pooled(self._conn))
        sessions = compose(_FILE, "sessions", is_pooled=pooled, admitted=sql.Literal(admitted))
        statements = compose(_FILE, "logging_in"), sessions
        for _ in attempts(_ENDING_S, 0.05):
            found = [role for query in statements for (role,) in self._conn.execute(query.encode())]
            if not found:
                return
        raise OperatorError(
            f"{self._journal}: a seal cannot stop messages from {'; '.join(found[:_MAX_NAMED])}",
            "stop the database's other clients, including poolers and monitoring, and end its "
            "prepared transactions; then run this again",
            code="command-refused",
        )

    def _is_marked(self) -> bool:
        statement = lockout_statement(self._database, "is_marked")
        return bool(self._conn.execute(statement.encode()).fetchall())

    def _admitted(self) -> list[str]:
        return [role for (role,) in self._conn.execute(load(_FILE)["admitted"].encode())]

    def _unaccepted(self) -> list[str]:
        return [role for role in self._admitted() if role not in self._accepted]
