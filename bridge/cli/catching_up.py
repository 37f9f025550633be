"""The progress bar of a projection that is catching up."""

import asyncio
from collections.abc import Awaitable, Callable

from bridge.cli.progress import StepProgress

__all__ = ["show_catching_up"]

_MEASURE_EVERY_S = 0.5


async def show_catching_up(lag: Callable[[], Awaitable[int]]) -> None:
    """Show how much of the first measured lag is gone, until all of it is."""
    with StepProgress() as progress:
        total = left = await lag()
        while left > 0:
            total = max(total, left)
            progress.step("catching up", total - left, total)
            await asyncio.sleep(_MEASURE_EVERY_S)
            left = await lag()
