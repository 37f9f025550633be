"""The record that `bridge init` keeps when it replaces the start of a journal's log."""

from typing import Final

from bridge.logs import get_logger

__all__ = ["LOG_GAP_KEY", "warn_of_gap"]

LOG_GAP_KEY: Final = "log_gap"
"""The key of an `Installer.log_gap` in `bridge_state`; its value is empty once it is accepted."""

_log = get_logger("bridge.journals")


def warn_of_gap(journal: str, why: str) -> None:
    """Log the gap: without a cursor, a relay would start after it and notice nothing."""
    _log.warning(
        "install_warning",
        what=f"journal {journal}: a part of the log cannot be read, because {why}. Unpublished "
        "events in it are lost, unless their rows are still in the table",
        hint="unless the relays had read that part, run `bridge cursors reanchor`",
    )
