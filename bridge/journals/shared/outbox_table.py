"""The part of the `OutboxTable` port that PostgreSQL and MySQL share."""

from collections.abc import Collection, Sequence
from typing import Any, Final

from bridge.core.model.cursor import JournalIdentity
from bridge.core.model.limits import STAND_IN_PREFIX
from bridge.journals.ports.outbox_table import MARKS_KEY, Confirmation, OutboxTable
from bridge.journals.shared.lazy_connection import Handle, LazyConnection
from bridge.journals.shared.repeated_rows import UNCHECKED_KEY, UUID
from bridge.journals.shared.state import SqlState
from bridge.journals.shared.witness import Witness
from bridge.logs import get_logger
from bridge.logs.repeats import LogRateLimiter

__all__ = ["RECEIPT_PREFIX", "UNMARKED", "SqlOutboxTable", "confirmation", "warn_of_no_receipts"]

RECEIPT_PREFIX: Final = "read:"
"""Precedes a receipt's digest in `bridge_before`, so that no backfill joins it.

Its number is the negated hour of the read, counted from 1970.
"""

UNMARKED: Final = "^(false|0|)$|^[01][0-9]{3}-"
"""Matches the text of an unset flag or time. Some languages write an early date for none."""

_log = get_logger("bridge.journals")
_log_limiter = LogRateLimiter(600.0)


def confirmation(found: Sequence[Sequence[Any]], *, has_receipts: bool) -> Confirmation:
    """Sort listed rows that are followed by their digest, event id, and whether they were read."""
    read = [row for row in found if row[-1]]
    unread = [row[-2] for row in found if not row[-1]]
    keys = [row[-3] for row in read] if has_receipts else []
    return Confirmation([row[:-3] for row in read], keys, unread)


def warn_of_no_receipts(display_name: str, cause: str) -> None:
    """Log that a reader may not write receipts. It continues: no event waits for the clean-up."""
    if _log_limiter.due(display_name):
        _log.warning(
            "table_not_cleaned",
            error=f"journal {display_name}: cannot record which rows were read: {cause}",
            hint="run `bridge init --relay-role`; the rows that are read until then stay",
        )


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

    def _repeats(self) -> dict[str, object]:
        """Return the parameters of the condition that a row repeats no event unnoticed."""
        with self._session() as conn:
            return {"unchecked": int(self._installed.get(conn, UNCHECKED_KEY) or 0), "uuid": UUID}

    def _conditions(self, parked: Collection[str]) -> dict[str, object]:
        """Return the parameters of the condition that a row may be deleted.

        A reader may derive another stand-in id than SQL does, so one parked stand-in keeps all.
        """
        return {
            "age_ms": self._age_ms,
            "receipt": RECEIPT_PREFIX,
            "last_number": 2**63 - 1,
            "parked": list(parked),
            "stand_in": STAND_IN_PREFIX,
            "stand_ins": any(one.startswith(STAND_IN_PREFIX) for one in parked),
        }
