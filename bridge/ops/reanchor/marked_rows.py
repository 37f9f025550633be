"""Report what a re-anchoring after a lost log does with the rows that are marked as sent."""

from contextlib import closing

from bridge.journals.registry import open_outbox_table
from bridge.journals.shared.poller_note import parse_note, sent_up_to
from bridge.ops.context import JournalContext

__all__ = ["describe_marked_rows"]


def describe_marked_rows(context: JournalContext) -> list[str]:
    """Return lines for the operator; none if no row is marked.

    Raises:
        BridgeError: the database cannot be read.
    """
    layout = context.journal.effective_layout
    if layout.sent is None:
        return []
    with closing(open_outbox_table(context.config, context.name)) as table:
        note, now = parse_note(table.noted_marks()), table.marks()
    if not now.sent:
        return []
    then = f" ({note.sent} were at the first `bridge init`)" if note else ""
    counted = f"{now.sent} rows are marked as sent{then}"
    if (newest := sent_up_to(note, layout)) is None:
        return [
            f"not compared: {counted}, and no id or time shows which are newer; any that were "
            "inserted with the mark, or marked, before a relay had read them are lost unless you "
            "write them again"
        ]
    return [
        f"{counted}. Those with an id or time (in ms) above {newest} are newer, and are published "
        "if the topics lack them, even if a poller has sent them since",
        f"not compared: marked rows with an id or time up to {newest}, which count as the poller's",
    ]
