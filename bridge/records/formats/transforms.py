"""The row transforms of `columns.trace_context` and `columns.event_type_path`."""

import json
import re
from typing import Final

from bridge.core.model.rows import JournalRow, with_fields

__all__ = ["DEBEZIUM_TRACE_COLUMN", "TRACE_HEADERS", "type_from_payload", "with_trace_headers"]

DEBEZIUM_TRACE_COLUMN: Final = "tracingspancontext"
TRACE_HEADERS: Final = ("traceparent", "tracestate")

_PROPERTY: Final = re.compile(r"^[ \t]*(traceparent|tracestate)[ \t=:]+([ -~]+)", re.MULTILINE)
_ESCAPED: Final = re.compile(r"\\(.)")

_DECODER = json.JSONDecoder(parse_float=len, parse_int=len)  # numbers are not needed


def with_trace_headers(column: str, row: JournalRow, *, keep_column: bool) -> JournalRow:
    """Turn Debezium's span context, Java properties, into W3C headers, unless the row has them."""
    metadata = dict(row.metadata)
    stored = metadata.get(column, "") if keep_column else metadata.pop(column, "")
    found = {name: _ESCAPED.sub(r"\1", value) for name, value in _PROPERTY.findall(stored)}
    if "traceparent" in found and "traceparent" not in metadata:
        metadata |= found
    return with_fields(row, metadata=tuple(sorted(metadata.items())))


def type_from_payload(path: tuple[str, ...], row: JournalRow) -> JournalRow:
    """Return the row with its payload's string at `path` as its type; unchanged without one."""
    try:
        found = _DECODER.decode((row.payload or b"").decode())
    except ValueError, RecursionError:
        return row
    for name in path:
        found = found.get(name) if isinstance(found, dict) else None
    return row._replace(event_type=found) if found and isinstance(found, str) else row
