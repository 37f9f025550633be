"""The part of the `OutboxTable` port that PostgreSQL and MySQL share."""

from collections.abc import Collection
from typing import Final

from bridge.core.model.cursor import JournalIdentity
from bridge.core.model.limits import STAND_IN_PREFIX
from bridge.journals.ports.outbox_table import MARKS_KEY, OutboxTable
from bridge.journals.shared.lazy_connection import Handle, LazyConnection
from bridge.journals.shared.state import SqlState
from bridge.journals.shared.witness import Witness

__all__ = ["UNMARKED", "SqlOutboxTable"]

UNMARKED: Final = "^(false|0|)$|^[01][0-9]{3}-"
"""Matches the text of an unset flag or time. Some languages write an early date for none."""


class SqlOutboxTable(LazyConnection[Handle], OutboxTable):
    """An `OutboxTable` over its own connection; a subclass adds the statements on the table.

    Args:
        state: the relay's rows in `bridge_state`.
        installed: those of the installation, which several relays may share.
        age_ms: see ``delete_after_ms``.
    """

    def __init__(self, state: SqlState[Handle], installed: SqlState[Handle], age_ms: int) -> None:
        self._state = state
        self._installed = installed
        self._age_ms = age_ms

    def noted_marks(self) -> str | None:
        with self._session() as conn:
            return self._installed.get(conn, MARKS_KEY)

    def note_marks(self, text: str, /) -> None:
        with self._session() as conn:
            self._installed.put(conn, MARKS_KEY, text)

    def has_had_cursor(self) -> bool:
        with self._session() as conn:
            return Witness(self._state).was_committed(conn)

    def require_identity(self, identity: JournalIdentity, /) -> None:
        with self._session() as conn:
            Witness(self._state).establish(conn, identity)

    def _conditions(self, parked: Collection[str]) -> dict[str, object]:
        """Return the parameters of the condition that a row may be deleted.

        A reader may derive another stand-in id than SQL does, so one parked stand-in keeps all.
        """
        return {
            "age_ms": self._age_ms,
            "parked": list(parked),
            "stand_in": STAND_IN_PREFIX,
            "stand_ins": any(one.startswith(STAND_IN_PREFIX) for one in parked),
        }
