"""Detect schema changes that could hide rows, before a page moves the cursor past them."""

import time
from collections.abc import Callable
from contextlib import suppress

from bridge.errors import BridgeError, OperatorError, SetupError
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.state import read_state
from bridge.journals.mysql.db.statements import load
from bridge.journals.mysql.db.table import MysqlTable, quoted
from bridge.journals.mysql.setup.inspect import require_fit
from bridge.journals.mysql.setup.trigger_check import Triggers, has_uncopied
from bridge.journals.trigger.interruptions import RESTORE_TRIGGER, require_uninterrupted

__all__ = ["OutboxWatch"]


IDLE_PERIOD_S = 1.0
"""Pause between two checks while no rows arrive."""


class OutboxWatch:
    """Inspects a journal with an outbox at the start, and when a table or trigger has changed.

    Raises:
        SetupError: the journal cannot be read safely.
        OperatorError: its triggers were recreated.
    """

    def __init__(self, session: MysqlSession, table: MysqlTable) -> None:
        self._session = session
        self._table = table
        self._next_s = 0.0
        self._version = self._inspect()

    def check(self, system: str, *, has_rows: bool, uncopied: bool | None = None) -> None:
        """Raise unless the triggers have copied every row since the identifier was `system`.

        Args:
            uncopied: the result of `has_uncopied`, if the caller has just selected it.
        """
        now_s = time.monotonic()
        if not has_rows and now_s < self._next_s:
            return
        if self._current(uncopied) != self._version:
            version = self._inspect()
            state = read_state(self._session, "", self._table.table)
            require_uninterrupted(self._table.table, system, state)
            self._version = version
        self._next_s = now_s + IDLE_PERIOD_S

    def _inspect(self) -> list[object]:
        # The transaction's metadata locks keep out `init`, which drops a trigger to replace it.
        with self._session.brief_transaction():
            version = self._current()
            try:
                require_fit(self._session, self._table)
            except SetupError as unfit:
                raise self._as_restore(unfit) from None
            Triggers(self._session, self._table).record()
        return version

    def _as_restore(self, unfit: SetupError) -> BridgeError:
        """Report triggers that a restored dump has recreated with the exit code of any restore."""
        with suppress(SetupError):
            if cause := Triggers(self._session, self._table).recreation():
                what = f"journal {self._table.table} may have been restored from a dump: {cause}"
                return OperatorError(what, RESTORE_TRIGGER, code="database-changed")
        return unfit

    def _current(self, uncopied: bool | None = None) -> list[object]:
        session, found = self._session, list[object]()
        listing = load("trigger", "version")
        for trigger, table in self._table.triggers.items():
            found.append(
                _unless_refused(session.describe, f"SELECT * FROM {quoted(table)} LIMIT 0")
            )
            # Both show the trigger's table and its time of creation. The first is several times as
            # fast, but needs the TRIGGER privilege; MariaDB lists triggers to any writer.
            shown = _unless_refused(session.rows, f"SHOW CREATE TRIGGER {quoted(trigger)}")
            found.append(shown or set(session.rows(listing, {"table": table})))
        found.append(_unless_refused(has_uncopied, session) if uncopied is None else uncopied)
        return found


def _unless_refused[T](query: Callable[[T], object], argument: T) -> object:
    """Return None if an object or a privilege is missing; the inspection names it."""
    with suppress(SetupError):
        return query(argument)
    return None
