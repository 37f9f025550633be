"""The record that `bridge init` keeps when it replaces the start of a journal's log."""

from collections.abc import Iterable, Mapping
from typing import Final

from bridge.journals.log.numbering import NUMBERING_KEY, Numbering
from bridge.journals.log.old_rows import OLD_ROWS_KEY, OldRows
from bridge.journals.ports.start import StartRecord
from bridge.logs import get_logger

__all__ = ["LOG_GAP_KEY", "UNREAD_KEY", "log_start_record", "unread_flag", "warn_of_gap"]

LOG_GAP_KEY: Final = "log_gap"
"""The key of an `Installer.log_gap` in `bridge_state`; its value is empty once it is accepted."""

UNREAD_KEY: Final = "log_unread"
"""The key of the `unread_flag` from before that gap; `bridge init` deletes the witnesses."""

_log = get_logger("bridge.journals")


def unread_flag(keys: Iterable[str]) -> str:
    """Return a string that is empty if a reader's keys in `bridge_state` show that a relay ran.

    Only a witness that a cursor has named is renewed.
    """
    return "" if any(key.endswith("_previous") for key in keys) else "true"


def log_start_record(state: Mapping[str, str], gap: str | None) -> StartRecord:
    """Return the record from a log reader's values in `bridge_state`, and its gap's reason."""
    has_floor = NUMBERING_KEY in state and Numbering.parse(state[NUMBERING_KEY]).floor is not None
    return StartRecord(
        left_out_rows=has_floor,
        has_unknown_age=has_floor and OldRows.parse(state.get(OLD_ROWS_KEY)).are_listed,
        unread_gap=gap if gap and state.get(UNREAD_KEY) else None,
        has_run=not unread_flag(state),
    )


def warn_of_gap(journal: str, why: str) -> None:
    """Log the gap, which only a re-anchoring accepts."""
    _log.warning(
        "install_warning",
        what=f"journal {journal}: a part of the log cannot be read, because {why}. Unpublished "
        "events in it are lost, unless their rows are still in the table",
        hint="unless the relays had read that part, run `bridge cursors reanchor`",
    )
