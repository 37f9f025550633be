"""`columns.trace_context`: turn Debezium's span context, Java properties, into W3C headers."""

import re
from typing import Final

from bridge.core.model.rows import JournalRow, with_fields

__all__ = ["DEBEZIUM_TRACE_COLUMN", "TRACE_HEADERS", "with_trace_headers"]

DEBEZIUM_TRACE_COLUMN: Final = "tracingspancontext"
TRACE_HEADERS: Final = ("traceparent", "tracestate")

_PROPERTY: Final = re.compile(r"^[ \t]*(traceparent|tracestate)[ \t=:]+([ -~]+)", re.MULTILINE)
_ESCAPED: Final = re.compile(r"\\(.)")


def with_trace_headers(column: str, row: JournalRow, *, keep_column: bool) -> JournalRow:
    """Return the row with the column's headers, unless it has a ``traceparent`` already."""
    metadata = dict(row.metadata)
    stored = metadata.get(column, "") if keep_column else metadata.pop(column, "")
    found = {name: _ESCAPED.sub(r"\1", value) for name, value in _PROPERTY.findall(stored)}
    if "traceparent" in found and "traceparent" not in metadata:
        metadata |= found
    return with_fields(row, metadata=tuple(sorted(metadata.items())))
