"""Compare the installed triggers with those that a journal needs."""

import json
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from bridge.journals.mysql.db.catalog import columns, engine_of
from bridge.journals.mysql.db.server import exact_collation
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.state import read_state, timeline, write_state
from bridge.journals.mysql.db.statements import load
from bridge.journals.mysql.db.table import KEYS_TABLE, OUTBOX, STATE_TABLE, MysqlTable
from bridge.journals.mysql.setup.trigger_definitions import (
    LABEL_PREFIX,
    UNCOPIED,
    compares_payloads_only,
    definitions,
    has_current_format,
)
from bridge.journals.ports.findings import Finding, error, outdated, warning
from bridge.journals.trigger.interruptions import RESTORE_TRIGGER

__all__ = ["INSTALLED_TIME", "Triggers", "has_uncopied"]

INSTALLED_TIME = "installed_time"
"""State key: the time of the table's newest row when it first got triggers."""


class Installed(NamedTuple):
    """A trigger as the catalog has it; `created` is in seconds since 1970.

    MariaDB lists a trigger to any writer, but without its `body` and `definer`.
    """

    table: str
    created: str
    body: str
    definer: str


class Triggers:
    """The triggers of one journal at one moment.

    Attributes:
        installed: those of our names that the user can see, on whichever table.
        needed: the triggers that `init` would create.
        state: the rows of `bridge_state` about the table.
    """

    def __init__(self, session: MysqlSession, table: MysqlTable) -> None:
        self._session = session
        self._table = table
        self._key = f"triggers {timeline(session)}"  # a replica has times of its own
        self.needed = definitions(table, columns(session, table.table), exact_collation(session))
        params = {"triggers": list(table.triggers)}
        found = session.rows(load("trigger", "installed"), params) if table.triggers else ()
        self.installed = {
            name: Installed(on_table, str(created), str(body or ""), str(definer or ""))
            for name, on_table, created, body, definer in found
        }
        has_state = engine_of(session, STATE_TABLE) is not None
        self.state: Mapping[str, str] = read_state(session, "", table.table) if has_state else {}

    @property
    def were_installed(self) -> bool:
        """Whether `init` has given the table triggers; every ordering writes the key "install"."""
        return INSTALLED_TIME in self.state

    @property
    def are_current(self) -> bool:
        """Whether `init` would create the same triggers."""
        return self.installed.keys() >= self.needed.keys() and not any(self._differences())

    def interruption(self) -> str | None:
        """Return why rows may have been written without a copy; None if nothing shows that."""
        for name, table in self._table.triggers.items():
            found = self.installed.get(name)
            if found is None:
                return f"trigger {name} does not exist"
            if found.table != table:
                return f"trigger {name} is on table {found.table}, not on {table}"
        if cause := self.recreation():
            return cause
        for name in (OUTBOX, KEYS_TABLE):
            is_used = any(name in trigger.body for trigger in self.installed.values())
            if is_used and engine_of(self._session, name) is None:
                return f"table {name} does not exist"
        if self._table.triggers and has_uncopied(self._session):
            return f"a trigger could not copy rows after a column of {self._table.table} changed"
        return None

    def recreation(self) -> str | None:
        """Name a trigger that `init` has not created, as after a restored dump; None if none is."""
        recorded = json.loads(self.state.get(self._key, "{}"))
        for name, found in self.installed.items():
            if recorded.get(name, found.created) != found.created:
                return f"trigger {name} was dropped and created again, not by `bridge init`"
        return None

    def findings(self) -> Iterator[Finding]:
        """Report triggers that are missing, outdated or created for other columns."""
        if cause := self.interruption():
            if len(self.installed) < len(self.needed):
                cause += ", or the user lacks the TRIGGER privilege on its table"
            yield error(cause, RESTORE_TRIGGER)
            return
        yield from self._differences()

    def record(self) -> None:
        """Store the triggers' creation times, unless they are stored already."""
        if self.installed and self._key not in self.state:
            created = json.dumps(
                {name: trigger.created for name, trigger in self.installed.items()}
            )
            write_state(self._session, ("", self._table.table), {self._key: created}, once=True)

    def _differences(self) -> Iterator[Finding]:
        """Compare the triggers, all of which must be installed, with the needed ones."""
        for name, needed in self.needed.items():
            found = self.installed[name]
            if not found.body:
                yield self._unreadable(name)
            elif compares_payloads_only(found.body):
                yield outdated(self._table.table)
                return
            elif found.body.startswith(LABEL_PREFIX) and not found.body.startswith(needed.label):
                yield error(
                    f"trigger {name} does not match the configuration or the columns of "
                    f"{found.table}",
                    "run `bridge init`, which replaces it",
                )
            elif not has_current_format(self._table, name, found.body):
                yield outdated(self._table.table)
                return

    def _unreadable(self, name: str) -> Finding:
        """Return a warning, or an error if the clean-up would delete rows on the trigger's word."""
        report = warning if self._table.delete_after_ms is None else error
        return report(
            f"the user may not read trigger {name}, so it is unknown whether that is current",
            "run `bridge init` with --relay-role, which grants TRIGGER",
        )


def has_uncopied(session: MysqlSession) -> bool:
    """Return whether a trigger has failed to read a row since the last `bridge init`."""
    return bool(session.value(load("trigger", "has_uncopied"), {"uncopied": UNCOPIED}))
