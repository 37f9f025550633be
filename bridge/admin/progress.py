"""Progress callbacks for a comparison."""

from collections.abc import Callable, Iterable, Iterator

__all__ = ["ProgressCallback", "no_progress", "with_progress"]

ProgressCallback = Callable[[str, int, int], None]
"""Called with the name of the step, the items done, and the estimated total."""

_STEP = 1_000
"""Items between two calls."""


def no_progress(_step: str, _done: int, _total: int) -> None:
    """Ignore progress."""


def with_progress[T](
    items: Iterable[T], progress: ProgressCallback, step: str, total: int
) -> Iterator[T]:
    """Yield the items and report progress along the way."""
    progress(step, 0, total)
    for done, item in enumerate(items, 1):
        yield item
        if not done % _STEP:
            progress(step, done, total)
