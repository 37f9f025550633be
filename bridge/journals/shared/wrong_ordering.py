"""What to say of a cursor that was written under another ordering than the journal's."""

from bridge.core.model.positions import (
    BinlogPosition,
    GapsPosition,
    Position,
    SequencePosition,
    WalPosition,
    WatermarkPosition,
)
from bridge.errors import OperatorError

__all__ = ["wrong_ordering"]


def wrong_ordering(shown: str, position: Position) -> OperatorError:
    """The error of a journal, as errors name it, that cannot go on from such a position."""
    match position:
        case SequencePosition():
            ordering = "sequence"
        case GapsPosition():
            ordering = "gaps"
        case WalPosition():
            ordering = "wal"
        case BinlogPosition():
            ordering = "binlog"
        case WatermarkPosition():
            ordering = "watermark"
        case _:
            ordering = "snapshot"
    return OperatorError(
        f"the cursor of journal {shown} is one of ordering `{ordering}`",
        "the journal's url or ordering was changed; change it back",
        code="ordering-changed",
    )
