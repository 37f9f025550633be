"""Convert a store's item to an event; one that cannot be converted is parked under its key."""

from collections.abc import Callable
from decimal import Decimal

from bridge.core.model.rows import JournalRow, UnreadableRow
from bridge.errors import shortened

__all__ = ["converted", "deleted_number", "unreadable"]


_MIN_INT64, _MAX_INT64 = -(2**63), 2**63 - 1

_ALL_EVENTS = 2**53 - 1
"""JavaScript's largest exact integer. An application that deletes up to it means "all events"."""


def converted[Item](
    persistence_id: str, number: int, convert: Callable[[Item], JournalRow], item: Item
) -> JournalRow:
    """Return ``convert(item)``, or an `UnreadableRow` if that raises or gives wrong types."""
    try:
        row = convert(item)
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


def deleted_number(recorded: object) -> int:
    """Return the sequence number of a recorded deletion; 0 if it does not name an event."""
    if isinstance(recorded, int | float | Decimal) and 0 < recorded < _ALL_EVENTS:
        return int(recorded)
    return 0


def _require_types(row: JournalRow) -> None:
    _, _, payload, tags, timestamp_ms, event_type, content_type, metadata, _ = row
    if payload is not None and not isinstance(payload, bytes):
        raise TypeError("its payload is of the wrong type")
    if not isinstance(timestamp_ms, int) or not _MIN_INT64 <= timestamp_ms <= _MAX_INT64:
        raise TypeError("its time is no 64-bit integer")
    texts = [*tags, event_type or "", content_type or ""]
    for pair in metadata:
        texts += pair
    for text in texts:
        if not isinstance(text, str):
            raise TypeError("a tag, its type or its metadata is not a string")
