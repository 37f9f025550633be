"""Format values for a terminal, so that untrusted text cannot inject control sequences."""

from collections.abc import Iterable

__all__ = ["age", "at_least", "listed", "printable"]

_STEPS = ((86_400, "d"), (3_600, "h"), (60, "min"))
_LISTED = 8


def printable(text: str) -> str:
    """Escape every unprintable character: control characters, bidi marks, line breaks."""
    return "".join(
        c if c.isprintable() else c.encode("unicode_escape", "surrogatepass").decode() for c in text
    )


def age(seconds: float) -> str:
    """Format a duration in the largest unit that fits."""
    for length, unit in _STEPS:
        if abs(seconds) >= 2 * length:
            return f"{seconds / length:.1f} {unit}"
    return f"{seconds:.1f} s"


def at_least(count: int, limit_reached: bool) -> str:
    """Format a count that may have been capped at a limit."""
    return f"at least {count}" if limit_reached else str(count)


def listed(items: Iterable[object]) -> str:
    """Name the first few items, and count the others."""
    names = list(map(str, items))
    more = f" and {len(names) - _LISTED} more" if len(names) > _LISTED else ""
    return ", ".join(names[:_LISTED]) + more
