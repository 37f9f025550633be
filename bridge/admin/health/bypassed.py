"""What a count of rows that bypassed the trigger means for the operator."""

from typing import NamedTuple

from bridge.admin.context import JournalContext
from bridge.admin.text import row_count
from bridge.journals.ports.findings import Finding, error, refuse, warning

__all__ = ["BYPASSED_LIMIT", "UnseenRows", "accept_unseen_rows", "bypassed_finding", "unseen_rows"]

BYPASSED_LIMIT = 1_000


class UnseenRows(NamedTuple):
    """The journal's rows of which the trigger has no record, each up to `BYPASSED_LIMIT`.

    Attributes:
        bypassed: rows with sequence numbers.
        unmatched: rows without them. One that was changed after its insert looks the same.
    """

    bypassed: int = 0
    unmatched: int = 0


def unseen_rows(context: JournalContext) -> UnseenRows:
    """Count them, which scans the journal."""
    rows = context.open_installer().bypassed(BYPASSED_LIMIT)
    has_numbers = context.journal.effective_layout.sequence_nr
    return UnseenRows(bypassed=rows) if has_numbers else UnseenRows(unmatched=rows)


def accept_unseen_rows(context: JournalContext) -> bool:
    """Restart the count; return whether that has lowered it."""
    installer = context.open_installer()
    if not installer.bypassed(1):
        return False
    refuse(installer.inspect().errors)  # the repair of a trigger has yet to find these rows
    installer.accept_bypassed()
    return not installer.bypassed(1)


def bypassed_finding(journal: str, rows: UnseenRows) -> Finding | None:
    """Return an error for bypassed rows; for unmatched ones, which prove no loss, a warning."""
    count = sum(rows)
    counted = f"journal {journal}: {row_count(count, count >= BYPASSED_LIMIT)}"
    if rows.bypassed:
        return error(
            f"{counted} bypassed the installation and will not be relayed",
            "if `bridge verify` lists missing events, run `bridge init` and `bridge cursors "
            "reanchor`; with `start: now`, write them again instead. Then run "
            "`bridge acknowledge bypassed_rows`",
        )
    if rows.unmatched:
        return warning(
            f"{counted} bypassed the trigger and will not be relayed, or the key, event id or "
            "payload was changed after the insert",
            "`bridge init` repairs a disabled trigger and copies such rows. If `bridge verify` "
            "still lists them, delete them. Insert again only those that were never published: "
            "a changed row was, with its first values",
        )
    return None
