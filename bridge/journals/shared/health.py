"""The health queries that PostgreSQL, MySQL and SQLite answer from `bridge_state`."""

from collections.abc import Mapping

from bridge.core.model.cursor import JournalIdentity
from bridge.core.model.positions import Position
from bridge.journals.ports.health import JournalHealth
from bridge.journals.ports.losses import (
    RENAMED_KEY,
    STATEMENT_KEY,
    TRIGGER_REPAIRED,
    UNDONE_KEY,
    UNREAD_KEY,
)
from bridge.journals.shared.lazy_connection import Closeable, LazyConnection
from bridge.journals.shared.restores.witness import Witness
from bridge.journals.shared.state import SqlState
from bridge.journals.trigger.interruptions import CAUSE_KEY

__all__ = ["SqlHealth"]


class SqlHealth[Handle: Closeable](LazyConnection[Handle], JournalHealth):
    """A `JournalHealth` over its own connection; a subclass adds the queries of its tables."""

    def __init__(self, state: SqlState[Handle], *, has_outbox: bool) -> None:
        self._state = state
        self._has_outbox = has_outbox

    def identity_problem(self, named: JournalIdentity) -> str | None:
        with self._session() as conn:
            return Witness(self._state).problem(conn, named)

    def recorded_losses(self, *, has_trigger: bool) -> Mapping[str, int | None]:
        """Implement `RecordsLosses`."""
        with self._session() as conn:
            if has_trigger:
                if not self._state.all_values(conn, CAUSE_KEY):
                    return {}
                times = self._state.all_values(conn, TRIGGER_REPAIRED)  # none before 1.0.0
                return {TRIGGER_REPAIRED: max(map(int, times), default=None)}
            keys = STATEMENT_KEY, RENAMED_KEY, UNDONE_KEY, UNREAD_KEY
            found = {key: self._state.get(conn, key) for key in keys}
        return {key: int(at_ms) for key, at_ms in found.items() if at_ms}

    def purge_problem(self, position: Position) -> str | None:
        if not self._has_outbox:
            return None
        with self._session() as conn:
            return self._state.purge_problem(conn, position)
