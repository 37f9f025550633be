"""The finding for an older trigger, which leaves no trace of a row that repeats an event."""

from bridge.journals.ports.findings import Finding, error, warning

__all__ = ["hides_repeats"]


def hides_repeats(display_name: str, *, cleans_up: bool) -> Finding:
    """Return a warning, or an error if the clean-up would delete such a row as published."""
    what = (
        f"the trigger on {display_name} is older than format 4: it drops a row that repeats an "
        "earlier event without a report"
    )
    if cleans_up:
        return error(f"{what}, and `delete_after_ms` would delete that row", "run `bridge init`")
    return warning(what, "run `bridge init` once all relays are upgraded; writers can keep running")
