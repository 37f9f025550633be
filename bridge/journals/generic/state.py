"""What is remembered in `bridge_state`, and with it the identity of a database.

A database has no identifier that every server tells, so it gets a random one. A copy has that, too:
only the missing witness tells it.
"""

from collections.abc import Callable, Mapping

from sqlalchemy import Connection, insert, select, update
from sqlalchemy.exc import IntegrityError
from sqlalchemy.sql.elements import ColumnElement

from bridge.core.model.cursor import JournalIdentity
from bridge.journals.generic.session import GenericSession
from bridge.journals.generic.tables import BridgeTables
from bridge.journals.shared.witness import new_token, renewed, require_same

__all__ = ["State"]

_SYSTEM = "system"


class State:
    """Reads and writes `bridge_state` for one journal of one app, and keeps its witness.

    Args:
        relay: (app, journal).
        token: makes a fresh witness or id.
        shard: whose witness.
    """

    def __init__(
        self,
        tables: BridgeTables,
        relay: tuple[str, str],
        token: Callable[[], str] = new_token,
        shard: int = 0,
    ) -> None:
        self._table = tables.state
        self._about = ("", tables.events.name)
        self._relay = relay
        self._token = token
        self._shard = shard

    def establish(self, session: GenericSession, named: JournalIdentity | None) -> JournalIdentity:
        """The identity to go on with: the cursor's if it is this database's, else a first one.

        Raises:
            OperatorError: the database is not the one that the cursor was written for.
        """
        found = JournalIdentity(self.system(session), 0, None)
        if named is None:
            return self.renew(session, found)
        with session.transaction() as connection:
            witnesses = self._witnesses(connection)
        require_same(self._relay, named, found, set(witnesses.values()))
        return named

    def renew(self, session: GenericSession, committed: JournalIdentity) -> JournalIdentity:
        """Write a fresh witness; the one in `committed` stays valid beside it."""
        with session.transaction() as connection:
            # An update that changes nothing locks the row everywhere: one relay after the other.
            same = self._row(self._about, _SYSTEM)
            connection.execute(update(self._table).where(same).values(value=self._table.c.value))
            present = self._witnesses(connection)
            identity, values = renewed(committed, present, self._shard, self._token())
            self._put(connection, self._relay, values)
        return identity

    def system(self, session: GenericSession) -> str:
        """The database's own id, which it gets when it has none."""
        with session.transaction() as connection:
            found = self._all(connection, self._about).get(_SYSTEM)
        if found is not None:
            return found
        try:
            with session.transaction() as connection:
                self._put(connection, self._about, {_SYSTEM: self._token()})
        except IntegrityError:  # another relay was quicker
            pass
        return self.system(session)

    def read(self, session: GenericSession, key: str) -> str | None:
        """What is remembered for the relay under a key."""
        with session.transaction() as connection:
            return self._all(connection, self._relay).get(key)

    def write(self, session: GenericSession, key: str, value: str) -> None:
        """Remember something for the relay."""
        with session.transaction() as connection:
            self._put(connection, self._relay, {key: value})

    def _witnesses(self, connection: Connection) -> dict[str, str]:
        found = self._all(connection, self._relay)
        return {key: value for key, value in found.items() if key.startswith("witness")}

    def _all(self, connection: Connection, whose: tuple[str, str]) -> dict[str, str]:
        state = self._table.c
        mine = (state.app == whose[0]) & (state.journal == whose[1])
        found = connection.execute(select(state.key, state.value).where(mine))
        return {str(key): str(value) for key, value in found}

    def _put(
        self, connection: Connection, whose: tuple[str, str], values: Mapping[str, str]
    ) -> None:
        app, journal = whose
        for key, value in values.items():
            change = update(self._table).where(self._row(whose, key)).values(value=value)
            if not connection.execute(change).rowcount:
                row = {"app": app, "journal": journal, "key": key, "value": value}
                connection.execute(insert(self._table), row)

    def _row(self, whose: tuple[str, str], key: str) -> ColumnElement[bool]:
        state = self._table.c
        return (state.app == whose[0]) & (state.journal == whose[1]) & (state.key == key)
