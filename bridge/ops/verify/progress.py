"""How far a comparison is, told to whoever shows it."""

from collections.abc import Callable, Iterable, Iterator
from typing import TypeVar

__all__ = ["ProgressCallback", "no_progress", "with_progress"]

ProgressCallback = Callable[[str, int, int], None]
"""Called with what is being done, how many items of it are done, and of how many, about."""

_STEP = 1_000
"""Items between two calls."""

T = TypeVar("T")


def no_progress(_doing: str, _done: int, _of: int) -> None:
    """The meter that nobody looks at."""


def with_progress(items: Iterable[T], meter: ProgressCallback, doing: str, of: int) -> Iterator[T]:
    """The same items; the meter is told as they go by."""
    meter(doing, 0, of)
    for done, item in enumerate(items, 1):
        yield item
        if not done % _STEP:
            meter(doing, done, of)
