"""Determine which events a re-anchoring gives up because only a transaction log has held them."""

from collections.abc import Sequence
from contextlib import closing
from dataclasses import dataclass

from bridge.admin.context import JournalContext
from bridge.core.model.cursor import Cursor, furthest_behind
from bridge.core.plurals import count_of
from bridge.errors import OperatorError
from bridge.journals.registry import open_outbox_table
from bridge.journals.shared.poller_note import parse_note, sent_up_to
from bridge.ops.reanchor.seal import seal_of

__all__ = ["LogLoss", "describe_marked_rows", "find_log_loss"]


@dataclass(frozen=True, slots=True)
class LogLoss:
    """The events after the cursors that a re-anchoring would not read.

    Attributes:
        gap: why a part of the log cannot be read, so that its events cannot be counted.
        deleted: the events in the rest of the log whose rows the application has deleted.
    """

    gap: str | None = None
    deleted: int = 0

    def lines(self) -> list[str]:
        """Describe the loss for an operator."""
        lines = []
        if self.deleted:
            lines.append(f"{self.deleted}  only in the log: to be dropped")
        if self.gap:
            lines.append(
                f"not compared: events in a part of the log that cannot be read, because {self.gap}"
                "; unless their rows are still in the table, they are lost"
            )
        return lines

    def require_none(self, journal: str, *, deletes_rows: bool, or_marked: str = "") -> None:
        """Raise `OperatorError` if events may be given up.

        Args:
            deletes_rows: the application may have deleted unpublished rows. Otherwise the table
                has all events of a gap.
            or_marked: follows "deleted" in the hint, if a row with a mark counts as deleted.
        """
        if self.deleted:
            events = count_of(self.deleted, "event")
            raise OperatorError(
                f"journal {journal}: re-anchoring would drop {events} that only the log holds, "
                "and that may be unpublished",
                "if a relay can run, stop the writers and run `bridge relay --until-caught-up` "
                "first; or add --drop-events",
                code="reanchor-refused",
            )
        if self.gap and deletes_rows:
            raise OperatorError(
                f"journal {journal}: re-anchoring would give up any unpublished event that was "
                f"only in a part of the log that cannot be read, because {self.gap}",
                "add --drop-events to go on without such events; those whose rows are still in the "
                f"table are published. If the application has deleted{or_marked} no row since the "
                "relay stopped, none is lost",
                code="reanchor-refused",
            )


def find_log_loss(context: JournalContext, cursors: Sequence[Cursor]) -> LogLoss:
    """Return the loss, given the cursors of all shards."""
    if (seal := seal_of(context.config, context.name)) is not None:
        try:
            if cursors and len(seal.new_positions(cursors) or ()) == len(cursors):
                return LogLoss()
        except OperatorError as e:
            return LogLoss(gap=f"its seal was broken ({e.what})")
    slowest = furthest_behind(cursors)
    position = slowest.position if slowest else None
    installer = context.open_installer()
    return LogLoss(installer.log_gap(position), installer.skipped_by_new_cursor(position))


def describe_marked_rows(context: JournalContext) -> list[str]:
    """Say what happens to the rows that are marked as sent; no lines if there are none.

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
    then = f" ({count_of(note.sent, 'was', 'were')} at the first `bridge init`)" if note else ""
    counted = f"{count_of(now.sent, 'row is', 'rows are')} marked as sent{then}"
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
