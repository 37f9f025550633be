"""Convert a store's item to an event; one that cannot be converted is parked under its key."""

from collections.abc import Callable

from bridge.core.model.rows import JournalRow, UnreadableRow
from bridge.errors import shortened

__all__ = ["converted", "unreadable"]

_INT64 = range(-(2**63), 2**63)


def converted(persistence_id: str, number: int, convert: Callable[[], JournalRow]) -> JournalRow:
    """Return the result of `convert`, or an `UnreadableRow` if it raises or gives wrong types."""
    try:
        row = convert()
        _require_types(row)
    except (ArithmeticError, AttributeError, LookupError, TypeError, ValueError) as e:
        cause = f"it lacks {e}" if isinstance(e, KeyError) else str(e)
        return unreadable(persistence_id, number, cause)
    return row


def unreadable(persistence_id: str, number: int, cause: str) -> UnreadableRow:
    """Return the event that stands for an item of which only the key is known."""
    row = JournalRow(persistence_id, number, None, (), 0, None, None, (), ())
    reason = f"it is not an event of the layout: {shortened(cause)}"
    return UnreadableRow.of(row, reason, tags_known=False)


def _require_types(row: JournalRow) -> None:
    _, _, payload, tags, timestamp_ms, event_type, content_type, metadata, _ = row
    if payload is not None and not isinstance(payload, bytes):
        raise TypeError("its payload is of the wrong type")
    # int() first: a range compares a subclass of int, such as BSON's Int64, one by one.
    if not isinstance(timestamp_ms, int) or int(timestamp_ms) not in _INT64:
        raise TypeError("its time is no 64-bit integer")
    texts = [*tags, event_type or "", content_type or "", *(t for pair in metadata for t in pair)]
    if not all(isinstance(text, str) for text in texts):
        raise TypeError("a tag, its type or its metadata is not a string")
