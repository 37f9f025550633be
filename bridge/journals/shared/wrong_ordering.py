"""The error for a cursor that was written with a different ordering than the journal has now."""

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


def wrong_ordering(display_name: str, position: Position) -> OperatorError:
    """Return the error for a journal that cannot resume from this kind of position."""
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
        f"the cursor of journal {display_name} was written with ordering `{ordering}`",
        "the journal's url or ordering was changed; change it back",
        code="ordering-changed",
    )
