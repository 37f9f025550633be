"""Format values for a terminal, so that untrusted text cannot inject control sequences."""

from collections.abc import Collection, Iterable, Sequence

from bridge.core.plurals import count_of

__all__ = ["age", "columns", "listed", "printable", "row_count"]

_STEPS = ((86_400, "d"), (3_600, "h"), (60, "min"))
_LISTED = 8


def printable(text: str) -> str:
    """Escape every unprintable character: control characters, bidi marks, line breaks."""
    if text.isprintable():  # `bridge tail` passes whole payloads
        return text
    return "".join(
        c if c.isprintable() else c.encode("unicode_escape", "surrogatepass").decode() for c in text
    )


def columns(rows: Sequence[Sequence[object]], *, right: Collection[int] = ()) -> list[str]:
    """Return a line for each row, with its `printable` cells in aligned columns.

    Args:
        right: the columns, counted from 0, that are aligned to the right.
    """
    from tabulate import tabulate  # noqa: PLC0415 - slow, and a relay prints no table

    if not rows:
        return []
    table = tabulate(
        [[printable(str(cell)) for cell in row] for row in rows],
        tablefmt="plain",
        colalign=["right" if number in right else "left" for number in range(len(rows[0]))],
        disable_numparse=True,
        preserve_whitespace=True,
    )
    return table.split("\n")


def age(seconds: float) -> str:
    """Format a duration in the largest unit that fits."""
    for length, unit in _STEPS:
        if abs(seconds) >= 2 * length:
            return f"{seconds / length:.1f} {unit}"
    return f"{seconds:.1f} s"


def row_count(count: int, limit_reached: bool) -> str:
    """Format a count of rows that may have been capped at a limit."""
    rows = count_of(count, "row")
    return f"at least {rows}" if limit_reached else rows


def listed(items: Iterable[object]) -> str:
    """Name the first few items, and count the others."""
    names = list(map(str, items))
    more = f" and {len(names) - _LISTED} more" if len(names) > _LISTED else ""
    return ", ".join(names[:_LISTED]) + more
