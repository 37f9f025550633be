"""The value with which the clean-up marks a row as sent, as its poller would have."""

import re
from datetime import UTC, datetime
from typing import Final, Literal

from bridge.errors import SetupError
from bridge.layouts import Layout
from bridge.layouts.marks import WHEN

__all__ = ["MarkKind", "mark_value", "unfit_mark"]

MarkKind = Literal["flag", "int", "bigint", "local_time", "utc_time", "text"]
"""The type of the mark's column. An integer that is too small for a time is a flag."""

_USUAL_TIMES: Final = {"int": "1000000000", "bigint": "1000000000000", "text": "2000-01-01"}
"""An example for each type: seconds, milliseconds, and ISO 8601."""

_EPOCH_TIME: Final = re.compile("[0-9]{10}(?:[0-9]{3}){0,3}(?![0-9])")
"""In seconds, or in thousandths of them down to nanoseconds."""

_MS_DIGITS: Final = 13


def mark_value(layout: Layout, kind: MarkKind, earlier: str | None, now_ms: int) -> str:
    """Return the text of a value that `Layout.sent` matches.

    Args:
        earlier: any mark that the table has. It shows whether a number or a string is a flag or a
            time, and in which unit. Without one, only the column's name does.
    """
    if layout.sent is None:
        raise ValueError("the layout has no mark")
    if layout.sent.values:
        return layout.sent.values[0]
    now = datetime.fromtimestamp(now_ms / 1_000, UTC)
    if kind in ("local_time", "utc_time"):  # bridge's sessions are in UTC
        if kind == "local_time" and layout.timezone:
            now = now.astimezone(layout.timezone)
        return now.replace(tzinfo=None).isoformat(" ", "milliseconds")
    if kind == "flag":
        return "1"

    if earlier is None:
        is_time = re.search(f"{WHEN}$", layout.sent.column, re.IGNORECASE)
        earlier = _USUAL_TIMES[kind] if is_time else "1"
    if epoch := _EPOCH_TIME.match(earlier):
        return str(now_ms * 10 ** len(epoch[0]) // 10**_MS_DIGITS)
    return now.isoformat(timespec="milliseconds") if "-" in earlier else earlier


def unfit_mark(table: str, layout: Layout, value: object) -> SetupError:
    """Return the error for a mark that its column refuses, or would store as another value."""
    column = layout.sent and layout.sent.column
    return SetupError(
        f"journal {table}: its column {column} cannot hold the mark {value!r}, so no row is marked",
        f"name a value that it can hold first, as in `columns.sent: {{{column}: [VALUE]}}`",
        code="journal-unfit",
    )
