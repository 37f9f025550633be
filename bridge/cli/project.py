"""``bridge project``."""

import asyncio
import sys
from contextlib import AsyncExitStack, suppress
from typing import TYPE_CHECKING

import click

from bridge.cli.lifecycle_log import log_start, logged_end
from bridge.cli.progress import show_catching_up
from bridge.cli.signals import StopRequest
from bridge.cli.state import CliState, pass_state
from bridge.errors import BridgeError

if TYPE_CHECKING:
    from bridge.config import Config
    from bridge.projections import Projection
    from bridge.projections.worker.loop import Worker

__all__ = ["project"]

# ruff: noqa: PLC0415 - the imports inside functions are slow, and help does without them


@click.command()
@click.argument("target", metavar="MODULE:NAME")
@click.option(
    "--until-caught-up",
    is_flag=True,
    help="Exit with code 0 once everything committed when the projection started is applied.",
)
@pass_state
def project(state: CliState, target: str, *, until_caught_up: bool) -> None:
    """Run a projection until SIGTERM or SIGINT.

    NAME is a variable of the Python module MODULE that holds a Projection.
    """
    stop = StopRequest()
    stop.listen()
    from bridge.logs import bind_process
    from bridge.projections.loader import load_projection
    from bridge.relay.process.memory_tuning import collecting_garbage, tune_gc

    with logged_end():
        config = state.config
        bind_process(journal=",".join(config.journals))
        projection = load_projection(target)
        bind_process(projection=projection.name)
        tune_gc()
        with collecting_garbage():
            asyncio.run(_run(projection, config, stop, until_caught_up=until_caught_up))


async def _run(
    projection: Projection, config: Config, stop: StopRequest, *, until_caught_up: bool
) -> None:
    from bridge.ops.projection.mistyped_tags import require_plausible_tags
    from bridge.projections.running import first_of, run_in_background
    from bridge.projections.worker.assemble import assemble_worker

    loop, port = asyncio.get_running_loop(), None if until_caught_up else config.service.port
    log_start("project", port, tags=list(projection.tags), delivery=projection.delivery)
    async with AsyncExitStack() as stack:
        monitor = None
        if port is not None:
            from bridge.service.projection_monitor import ProjectionMonitor
            from bridge.service.server import serving

            monitor = ProjectionMonitor(projection, config)
            stack.enter_context(serving(monitor, config.service.host, port))
        worker = assemble_worker(projection, config, observer=monitor)
        running = await stack.enter_async_context(run_in_background(worker))
        if monitor is not None:
            await stack.enter_async_context(monitor.checking(worker))
        if sys.stderr.isatty():
            stack.callback(asyncio.create_task(_show_progress(worker)).cancel)

        stopped = asyncio.Event()

        def end() -> None:
            loop.call_soon_threadsafe(stopped.set)  # wakes the loop, also from a signal handler

        stop.on_stop(end)
        # Leaving the block stops the worker, and cancels a batch that hangs on its database.
        await first_of(
            stopped.wait(), running.until_caught_up() if until_caught_up else running.ended()
        )
    if until_caught_up and not stopped.is_set():
        await asyncio.to_thread(require_plausible_tags, projection, config)


async def _show_progress(worker: Worker) -> None:
    async def lag() -> int:
        return sum((await worker.lag()).values())

    with suppress(BridgeError):  # the worker reports it
        await show_catching_up(lag)
