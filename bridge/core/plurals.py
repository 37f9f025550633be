"""Words that agree with a count."""

__all__ = ["agreeing", "count_of"]


def agreeing(count: int, one: str, many: str = "") -> str:
    """Return `one` for a count of 1, else `many`, which defaults to `one` with an s."""
    return one if count == 1 else many or f"{one}s"


def count_of(count: int, one: str, many: str = "") -> str:
    """Return a count with its words, such as ``1 row``, ``2,000 rows`` or ``1 entity waits``."""
    return f"{count:,} {agreeing(count, one, many)}"
