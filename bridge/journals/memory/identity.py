"""Identity and witness of a database in memory."""

from collections.abc import Callable

from bridge.core.model.cursor import JournalIdentity
from bridge.journals.memory.database import MemoryDatabase
from bridge.journals.shared.witness import renewed, require_same

__all__ = ["MemoryIdentity"]


class MemoryIdentity:
    """Checks the identity of a database, and keeps its witness.

    Args:
        relay: (app, journal).
        token: makes a fresh witness.
        shard: whose witness.
    """

    def __init__(
        self,
        relay: tuple[str, str],
        database: MemoryDatabase,
        token: Callable[[], str],
        shard: int,
    ) -> None:
        self._relay = relay
        self._database = database
        self._token = token
        self._shard = shard

    def establish(self, named: JournalIdentity | None) -> JournalIdentity:
        """The identity to go on with: the cursor's if it is this database's, else a first one."""
        found = JournalIdentity(self._database.system, self._database.timeline, None)
        if named is None:
            return self.renew(found)
        require_same(self._relay, named, found, set(self._witnesses().values()))
        return named

    def renew(self, committed: JournalIdentity) -> JournalIdentity:
        """Write a fresh witness; the one in `committed` stays valid beside it."""
        token = self._token()
        with self._database.lock:
            identity, values = renewed(committed, self._witnesses(), self._shard, token)
            if values:
                self._database.write_state({(*self._relay, key): v for key, v in values.items()})
        return identity

    def _witnesses(self) -> dict[str, str]:
        state = self._database.state()
        return {
            key: value
            for (*relay, key), value in state.items()
            if tuple(relay) == self._relay and key.startswith("witness")
        }
