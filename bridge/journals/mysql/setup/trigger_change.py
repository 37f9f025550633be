"""Plan the steps from the installed triggers to those that a journal needs."""

from collections.abc import Callable, Sequence
from typing import Self

from bridge.drivers.session_settings import LENIENT_MODE
from bridge.errors import SetupError
from bridge.journals.mysql.db.column_sql import literal
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.statements import load
from bridge.journals.mysql.db.table import MysqlTable
from bridge.journals.mysql.setup.ddl import Ddl, MysqlStep
from bridge.journals.mysql.setup.definer import Definer
from bridge.journals.mysql.setup.trigger_check import Triggers
from bridge.journals.mysql.setup.trigger_definitions import UNCOPIED
from bridge.journals.mysql.setup.unnumbered_events import KEYED, CopyOptions, all_have_keys, copying
from bridge.journals.shared.restores.witness import new_token
from bridge.journals.trigger.interruptions import interrupted_state

__all__ = ["Migrate", "TriggerChange", "require_own_triggers"]

Migrate = Callable[[MysqlTable, Triggers], Sequence[str]]
"""Returns `CopyOptions.migration` for the installed triggers."""


def require_own_triggers(triggers: Triggers, table: MysqlTable) -> None:
    """Raise `SetupError` if a trigger of our names is another journal's.

    On a journal that was installed, it is bridge's own: it followed its table through a rename.
    """
    for name, found in triggers.installed.items():
        if found.table != table.triggers[name] and not triggers.were_installed:
            raise SetupError(
                f"the database has install outbox for table {found.table}",
                "uninstall that first; a database has room for one such journal",
                code="install-conflict",
            )


class TriggerChange:
    """Compares the triggers once. Each step can be interrupted, and repeated by the next `init`.

    Args:
        earlier: a comparison before the tables were locked, whose findings still hold.

    Attributes:
        cause: why rows may have been written without a copy; None if nothing shows that.
        needs_lock: `steps` must run between `Ddl.lock` and UNLOCK TABLES.
    """

    def __init__(
        self, session: MysqlSession, table: MysqlTable, ddl: Ddl, earlier: Self | None = None
    ) -> None:
        self._session = session
        self._table = table
        self._ddl = ddl
        self._is_locked = earlier is not None
        self._triggers = triggers = Triggers(session, table)
        require_own_triggers(triggers, table)
        # An event store may have cursors among its own ids, which a first trigger must invalidate.
        was_installed = triggers.were_installed or (
            "install" in triggers.state and not table.is_unnumbered
        )
        cause = earlier.cause if earlier else None
        self.cause: str | None = cause or (triggers.interruption() if was_installed else None)
        # The probe cannot be called under LOCK TABLES.
        self._definer: Definer = earlier._definer if earlier else Definer(session, table, triggers)
        self._is_done = triggers.are_current and not (self.cause or self._definer.must_change)
        is_first = not was_installed and not triggers.installed
        self.needs_lock = not self._is_done and (table.is_unnumbered or not is_first)

    @property
    def leaves_rows(self) -> bool:
        """Whether rows without a copy stay so, because they cannot be told from the others."""
        if self.cause is None or not self._table.is_unnumbered:
            return False
        return not all_have_keys(self._session, self._table, self._triggers.state)

    def preparation(self) -> list[MysqlStep]:
        """Return the steps that precede the creation of tables, which would hide a missing one."""
        misplaced = [
            self._ddl.drop_trigger(name)
            for name, found in self._triggers.installed.items()
            if found.table != self._table.triggers[name]
        ]
        return [*self._invalidate_cursors(), *misplaced]

    def steps(self, start: str, migrate: Migrate | None) -> list[MysqlStep]:
        """Return the steps that replace the triggers of a journal with this ``start``.

        Raises:
            SetupError: events without sequence numbers cannot be copied.
        """
        if self._is_done:
            return []
        table, triggers, locked = self._table, self._triggers, self.needs_lock
        steps = [MysqlStep(LENIENT_MODE), *self._invalidate_cursors()]
        if table.is_unnumbered:
            sql = self._ddl.statements
            migration = migrate(table, triggers) if migrate else ()
            options = CopyOptions(start, self.cause is not None, self._is_locked, migration)
            steps += map(MysqlStep, copying(self._session, table, sql, triggers, options))
        if locked:
            steps += [
                MysqlStep(load("trigger", "forget_created").format(journal=literal(table.table))),
                MysqlStep(load("trigger", "mark_uncopied").format(uncopied=literal(UNCOPIED))),
                *(self._ddl.drop_trigger(name, locked=True) for name in triggers.installed),
            ]
        created = (
            MysqlStep(trigger.statement, on_journal=not locked)
            for trigger in triggers.needed.values()
        )
        return [*steps, *created]

    def require_capable_user(self) -> None:
        """Raise `SetupError` if the new triggers could not run. Their tables must exist."""
        if not self._is_done:
            self._definer.require_capable_user()

    def probe_steps(self, relay_role: str | None) -> list[MysqlStep]:
        """Return the steps after `steps`, with which `check` can prove that the triggers run."""
        return self._definer.probe_steps(relay_role, recreated=not self._is_done)

    def _invalidate_cursors(self) -> list[MysqlStep]:
        table, state = self._table, self._triggers.state
        if self.cause is None or "system" not in state:
            return []
        cause, values = f"`bridge init` found that {self.cause}", {}
        if self.leaves_rows:
            cause += "; events of that time have no sequence numbers, and must be inserted again"
            values[KEYED] = ""
        values |= interrupted_state(state["system"], cause, new_token())
        statement = load("install", "write_state")
        return [
            MysqlStep(
                statement.format(table=literal(table.table), key=literal(key), value=literal(text))
            )
            for key, text in values.items()
        ]
