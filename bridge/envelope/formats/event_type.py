"""`columns.event_type_path`: take an event's type from its payload."""

import json

from bridge.core.model.rows import JournalRow

__all__ = ["type_from_payload"]

_DECODER = json.JSONDecoder(parse_float=len, parse_int=len)  # numbers are not needed


def type_from_payload(path: tuple[str, ...], row: JournalRow) -> JournalRow:
    """Return the row with the string at `path` as its type; unchanged if there is none."""
    try:
        found = _DECODER.decode((row.payload or b"").decode())
    except (ValueError, RecursionError):
        return row
    for name in path:
        found = found.get(name) if isinstance(found, dict) else None
    return row._replace(event_type=found) if found and isinstance(found, str) else row
