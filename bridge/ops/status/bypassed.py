"""What a count of rows that bypassed the trigger means for the operator."""

from bridge.journals.ports.findings import Finding, error, warning
from bridge.ops.context import JournalContext
from bridge.ops.text import at_least

__all__ = ["BYPASSED_LIMIT", "bypassed_finding"]

BYPASSED_LIMIT = 1_000


def bypassed_finding(context: JournalContext, rows: int) -> Finding:
    """Return an error; for events without sequence numbers, whose count is no proof, a warning."""
    counted = f"{at_least(rows, rows >= BYPASSED_LIMIT)} rows"
    if context.journal.effective_layout.sequence_nr:
        return error(
            f"{counted} bypassed the installation and will not be relayed",
            "check whether a trigger is or was disabled; `bridge init` repairs it, but the rows "
            "must be written again unless the relay then asks for `bridge cursors reanchor`",
        )
    return warning(
        f"{counted} bypassed the trigger and will not be relayed, or their key, event id or "
        "payload was changed after their insert",
        "`bridge init` repairs a disabled trigger and copies such rows. If `bridge verify` still "
        "lists them, delete them and insert them again",
    )
