"""A position in the same words for the log, the status page and the commands."""

from bridge.config import Journal
from bridge.core.model.positions import BackfillPosition, Position

__all__ = ["backfills_by_id", "position_text"]


def backfills_by_id(journal: Journal) -> bool:
    """Return whether ``columns.id`` takes the place of the time in the backfill's order."""
    layout = journal.effective_layout
    return layout.id is not None and (
        layout.sequence_nr is None or journal.database == "postgresql"
    )


def position_text(position: Position, *, by_id: bool) -> str:
    """Format a position for people; `by_id` is the result of `backfills_by_id`."""
    is_by_id = by_id and isinstance(position, BackfillPosition) and not position.by_entity
    return str(position).replace("by time", "by id", 1) if is_by_id else str(position)
