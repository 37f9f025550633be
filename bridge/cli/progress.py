"""Progress output on standard error."""

import asyncio
import sys
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import Self

import click

__all__ = ["ProgressLine", "StepProgress", "progress_bar", "show_catching_up", "watch_progress"]

_REDRAW_S = 0.1
_STEP_LINE_S = 10.0

_MEASURE_EVERY_S = 0.5


class ProgressLine:
    """Redraws one line on a terminal; elsewhere, prints a new line periodically.

    Args:
        every_s: seconds between two lines if standard error is not a terminal.
    """

    def __init__(self, every_s: float) -> None:
        self._is_terminal = sys.stderr.isatty()
        self._every_s = _REDRAW_S if self._is_terminal else every_s
        self._next_s = time.monotonic() + self._every_s

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.clear()

    def show(self, text: Callable[[], str]) -> None:
        """Show the progress if an update is due; `text` is called only then."""
        now_s = time.monotonic()
        if now_s < self._next_s:
            return
        self._next_s = now_s + self._every_s
        if self._is_terminal:
            click.echo(f"\r{text()}\x1b[K", err=True, nl=False)
        else:
            click.echo(text(), err=True)

    def clear(self) -> None:
        """Erase the line, to make room for other output."""
        if self._is_terminal:
            click.echo("\r\x1b[K", err=True, nl=False)


class StepProgress(ProgressLine):
    """Shows a progress bar for each step of a long command."""

    def __init__(self) -> None:
        super().__init__(_STEP_LINE_S)
        self._name = ""
        self._since_s = 0.0

    def step(self, name: str, done: int, total: int) -> None:
        """Report progress. A new `name` restarts the rate and the remaining time."""
        now_s = time.monotonic()
        if name != self._name:
            self._name, self._since_s = name, now_s
        self.show(lambda: progress_bar(name, done, total, now_s - self._since_s))


@contextmanager
def watch_progress() -> Iterator[Callable[[str], None]]:
    """Yield a function that shows the state of a shadow run."""
    with ProgressLine(_STEP_LINE_S) as line:
        yield lambda state: line.show(lambda: state)


def progress_bar(name: str, done: int, total: int, elapsed_s: float) -> str:
    """Format count, rate and remaining time. Omit the bar if `total` is 0 or was too low."""
    from tqdm import tqdm  # noqa: PLC0415 - slow; help does without it

    known = total if done <= total else 0
    return tqdm.format_meter(done, known, elapsed_s, prefix=name, ascii=True, unit="")


async def show_catching_up(lag: Callable[[], Awaitable[int]]) -> None:
    """Show how much of the first measured lag is gone, until all of it is."""
    with StepProgress() as progress:
        total = left = await lag()
        while left > 0:
            total = max(total, left)
            progress.step("catching up", total - left, total)
            await asyncio.sleep(_MEASURE_EVERY_S)
            left = await lag()
