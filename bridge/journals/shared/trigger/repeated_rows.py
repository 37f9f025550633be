"""Rows that repeat an event without a trace, because the trigger was missing, failed or was old."""

from typing import Final

from bridge.journals.ports.findings import Finding, error, warning

__all__ = ["UNCHECKED_KEY", "UUID", "hides_repeats"]

UNCHECKED_KEY: Final = "repeats_unchecked"
"""The key in `bridge_state` of the number up to which an event may have been repeated unnoticed.

A row with the key of such an event may be a new one, so the clean-up keeps it.
"""

UUID: Final = "^[0-9a-fA-F]{8}(-?[0-9a-fA-F]{4}){3}-?[0-9a-fA-F]{12}$"
"""Matches an event id that no new event gets again."""


def hides_repeats(display_name: str, *, cleans_up: bool) -> Finding:
    """Return a warning, or an error if the clean-up would delete such a row as published."""
    what = (
        f"the trigger on {display_name} is older than format 4: it drops a row that repeats an "
        "earlier event without a report"
    )
    if cleans_up:
        return error(f"{what}, and `delete_after_ms` would delete that row", "run `bridge init`")
    return warning(what, "run `bridge init` once all relays are upgraded; writers can keep running")
