"""The value with which the clean-up marks a row as sent, as its poller would have."""

import re
from datetime import UTC, datetime
from typing import Literal, assert_never

from bridge.errors import SetupError
from bridge.layouts import Layout
from bridge.layouts.marks import WHEN

__all__ = ["MarkKind", "mark_value", "unfit_mark"]

MarkKind = Literal["flag", "int", "bigint", "local_time", "utc_time", "text"]
"""The type of the mark's column. An integer that is too small for a time is a flag."""


def mark_value(layout: Layout, kind: MarkKind, now_ms: int) -> str:
    """Return the text of a value that `Layout.sent` matches.

    A number or a string may be a flag or a time. Only the column's name shows which.
    """
    if layout.sent is None:
        raise ValueError("the layout has no mark")
    if layout.sent.values:
        return layout.sent.values[0]
    is_time = re.search(f"{WHEN}$", layout.sent.column, re.IGNORECASE)
    now = datetime.fromtimestamp(now_ms / 1_000, UTC)
    match kind:
        case "flag":
            return "1"
        case "int":
            return str(now_ms // 1_000) if is_time else "1"
        case "bigint":
            return str(now_ms) if is_time else "1"
        case "text":
            return now.isoformat(timespec="milliseconds") if is_time else "1"
        case "local_time" | "utc_time":  # bridge's sessions are in UTC
            if kind == "local_time" and layout.timezone:
                now = now.astimezone(layout.timezone)
            return now.replace(tzinfo=None).isoformat(" ", "milliseconds")
        case _:
            assert_never(kind)


def unfit_mark(table: str, layout: Layout, value: object) -> SetupError:
    """Return the error for a mark that its column refuses, or would store as another value."""
    column = layout.sent and layout.sent.column
    return SetupError(
        f"journal {table}: its column {column} cannot hold the mark {value!r}, so no row is marked",
        f"name a value that it can hold first, as in `columns.sent: {{{column}: [VALUE]}}`",
        code="journal-unfit",
    )
