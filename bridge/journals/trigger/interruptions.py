"""Make cursors invalid after a period in which the trigger did not copy events.

MySQL and SQLite databases have a random identifier in `bridge_state`. An interruption gives it a
new suffix, so that relays of every version stop until an operator has re-anchored their cursors.
"""

from collections.abc import Mapping

from bridge.clock import wall_clock_ms
from bridge.errors import OperatorError
from bridge.journals.ports.losses import TRIGGER_REPAIRED

__all__ = [
    "CAUSE_KEY",
    "RESTORE_TRIGGER",
    "interrupted_state",
    "repair_record",
    "require_uninterrupted",
]

CAUSE_KEY = "interrupted"
"""Key in `bridge_state` of the cause of the last interruption."""

RESTORE_TRIGGER = (
    "run `bridge init`, then `bridge cursors reanchor`, which publishes the events that were missed"
)
"""Advice for a trigger that is missing, or may have been."""


def interrupted_state(system: str, cause: str, token: str) -> dict[str, str]:
    """Return the values for `bridge_state` that record an interruption."""
    return {"system": f"{_database(system)}.{token[:8]}", **repair_record(cause)}


def repair_record(cause: str) -> dict[str, str]:
    """Return the values that report a repair. The time tells it from an acknowledged one."""
    return {CAUSE_KEY: cause, TRIGGER_REPAIRED: str(wall_clock_ms())}


def require_uninterrupted(table: str, system: str, state: Mapping[str, str]) -> None:
    """Raise `OperatorError` if an interruption was recorded since the identifier was `system`.

    Args:
        state: the rows of `bridge_state` about the table.
    """
    found = state.get("system", system)
    if found != system and _database(found) == _database(system):
        raise OperatorError(
            f"the copy table of journal {table} may lack events: {state.get(CAUSE_KEY)}",
            "run `bridge cursors reanchor`, which publishes the missed events "
            "that the table still has; if nothing was written meanwhile, add --same-history",
            code="database-changed",
        )


def _database(system: str) -> str:
    return system.partition(".")[0]
