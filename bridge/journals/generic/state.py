"""`bridge_state` in portable SQL: a `StateTable`.

No identifier is available on every server, so the database gets a random one. A restored copy has
the same one, and only the missing witness reveals it.
"""

from collections.abc import Mapping

from sqlalchemy import Connection, insert, select, update
from sqlalchemy.exc import IntegrityError
from sqlalchemy.sql.elements import ColumnElement

from bridge.core.model.cursor import JournalIdentity
from bridge.journals.generic.session import GenericSession
from bridge.journals.generic.tables import BridgeTables
from bridge.journals.ports.state import StateChange
from bridge.journals.shared.restores.witness import new_token

__all__ = ["GenericState"]

_SYSTEM = "system"


class GenericState:
    """The rows of one relay, (app, journal)."""

    def __init__(self, tables: BridgeTables, relay: tuple[str, str]) -> None:
        self.relay = relay
        self._table = tables.state
        self._about = ("", tables.events.name)

    def identity(
        self, session: GenericSession, expected: JournalIdentity | None
    ) -> JournalIdentity:
        if expected is not None and expected.witness not in self.read(session).values():
            session.require_primary()  # a standby that lags is not a restored database
        return JournalIdentity(self.system(session), 0, None)

    def update(self, session: GenericSession, change: StateChange) -> None:
        with session.transaction() as connection:
            # An update that changes nothing locks the row on every database, and serializes relays.
            same = self._row(self._about, _SYSTEM)
            connection.execute(update(self._table).where(same).values(value=self._table.c.value))
            self._put(connection, self.relay, change(self._all(connection, self.relay)))

    def system(self, session: GenericSession) -> str:
        """Return the database's identifier, creating it if necessary."""
        with session.transaction() as connection:
            found = self._all(connection, self._about).get(_SYSTEM)
        if found is not None:
            return found
        try:
            with session.transaction() as connection:
                self._put(connection, self._about, {_SYSTEM: new_token()})
        except IntegrityError:  # another relay was quicker
            pass
        return self.system(session)

    def read(self, session: GenericSession) -> Mapping[str, str]:
        with session.transaction() as connection:
            return self._all(connection, self.relay)

    def write(self, session: GenericSession, key: str, value: str) -> None:
        """Store one value for the relay."""
        with session.transaction() as connection:
            self._put(connection, self.relay, {key: value})

    def _all(self, connection: Connection, owner: tuple[str, str]) -> dict[str, str]:
        state = self._table.c
        mine = (state.app == owner[0]) & (state.journal == owner[1])
        found = connection.execute(select(state.key, state.value).where(mine))
        return {str(key): str(value) for key, value in found}

    def _put(
        self, connection: Connection, owner: tuple[str, str], values: Mapping[str, str]
    ) -> None:
        app, journal = owner
        for key, value in values.items():
            change = update(self._table).where(self._row(owner, key)).values(value=value)
            if not connection.execute(change).rowcount:
                row = {"app": app, "journal": journal, "key": key, "value": value}
                connection.execute(insert(self._table), row)

    def _row(self, owner: tuple[str, str], key: str) -> ColumnElement[bool]:
        state = self._table.c
        return (state.app == owner[0]) & (state.journal == owner[1]) & (state.key == key)
