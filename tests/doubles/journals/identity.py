"""The witness of an in-memory database."""

from collections.abc import Callable
from dataclasses import dataclass

from bridge.core.model.cursor import JournalIdentity
from bridge.journals.ports.state import StateChange
from bridge.journals.shared.restores.witness import Witness
from tests.doubles.journals.database import MemoryDatabase

__all__ = ["MemoryIdentity"]


@dataclass(frozen=True)
class _MemoryState:
    relay: tuple[str, str]

    def identity(self, database: MemoryDatabase, _: JournalIdentity | None) -> JournalIdentity:
        return JournalIdentity(database.system, database.timeline, None)

    def log_position(self, database: MemoryDatabase) -> str | None:
        return str(database.flushed)

    def missing_log(self, database: MemoryDatabase, timeline: int, log: str) -> str | None:
        ends = [at for ended, at in database.history.items() if ended >= timeline]
        end = min(ends, default=-1)  # a later failover may have lost more
        return None if end >= int(log) else f"it has that timeline up to {end}, not up to {log}"

    def read(self, database: MemoryDatabase) -> dict[str, str]:
        return {key[2]: value for key, value in database.state().items() if key[:2] == self.relay}

    def update(self, database: MemoryDatabase, change: StateChange) -> None:
        with database.lock:
            if values := change(self.read(database)):
                database.write_state({(*self.relay, key): v for key, v in values.items()})


class MemoryIdentity:
    """A `Witness` that is bound to one database."""

    def __init__(
        self, relay: tuple[str, str], database: MemoryDatabase, token: Callable[[], str], shard: int
    ) -> None:
        self._database = database
        self._witness = Witness(_MemoryState(relay), token, shard)

    def establish(self, named: JournalIdentity | None) -> JournalIdentity:
        return self._witness.establish(self._database, named)

    def renew(self, committed: JournalIdentity) -> JournalIdentity:
        return self._witness.renew(self._database, committed)
