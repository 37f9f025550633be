"""``bridge projection``."""

import asyncio
import json
from collections.abc import Awaitable, Callable
from contextlib import nullcontext
from functools import partial
from typing import TYPE_CHECKING, TypeVar

import click

from bridge.cli.options import confirm, json_option, require_terminal, yes_option
from bridge.cli.progress import StepProgress, show_catching_up
from bridge.cli.signals import cancelled_by_sigterm
from bridge.cli.state import CliState, pass_state
from bridge.clock import wall_clock_ms
from bridge.errors import OperatorError

if TYPE_CHECKING:
    from bridge.config import Config
    from bridge.projections import Projection
    from bridge.projections.repairs import Repairs
    from bridge.projections.stores.control import PartitionFailure

__all__ = ["note_option", "projection", "repair", "target_argument"]

# ruff: noqa: PLC0415 - the imports inside functions are slow, and help does without them

T = TypeVar("T")

target_argument = click.argument("target", metavar="MODULE:NAME")
note_option = click.option("--note", default="", metavar="TEXT", help="The reason; it is stored.")
_yes_option = yes_option("Do not ask for confirmation.")


@click.group()
def projection() -> None:
    """Inspect, rebuild and repair a projection.

    These commands are safe beside running workers. To run a projection, use `bridge project`.
    """


@projection.command()
@target_argument
@json_option
@pass_state
def status(state: CliState, target: str, *, as_json: bool) -> None:
    """Print each partition's offset, lag, owner and error."""
    from bridge.ops.projection.status import projection_status, status_lines

    config = state.config
    found = _with_store(target, lambda loaded: projection_status(loaded, config))
    lines = [json.dumps(found, indent=2)] if as_json else status_lines(found, wall_clock_ms())
    click.echo("\n".join(lines))


@projection.command()
@target_argument
@_yes_option
@click.option("--wait", is_flag=True, help="Show progress until the workers have caught up.")
@click.option(
    "--from-journal",
    is_flag=True,
    help="Apply the published events from the journal, in this process, instead of the topics.",
)
@pass_state
def reset(state: CliState, target: str, *, yes: bool, wait: bool, from_journal: bool) -> None:
    """Rebuild a read model from the start.

    Clears the offsets, the dedupe state and the dead letters, and calls the projection's on_reset
    in the same transaction. Running workers start again by themselves.
    """
    from bridge.ops.projection.catch_up import CatchUp
    from bridge.ops.projection.topics import SubscribedTopics

    config = state.config

    async def from_topics(loaded: "Projection", repairs: "Repairs") -> None:
        topics = await asyncio.to_thread(SubscribedTopics, loaded, config)
        starts = await asyncio.to_thread(topics.starts)
        where = " at their ends, as it has start='now'" if loaded.start == "now" else ""
        _confirm_reset(loaded, f"{len(starts)} partitions start again{where}", yes=yes)
        await repairs.reset(topics.by_tag, starts)
        click.echo("reset: its workers rebuild the read model")

    async def catch_up(loaded: "Projection") -> None:
        topics = await asyncio.to_thread(SubscribedTopics, loaded, config)
        await show_catching_up(CatchUp(loaded, config, topics, partial(click.echo, err=True)).lag)
        click.echo("caught up")

    if from_journal:
        _rebuild(target, config, yes=yes)
    else:
        repair(target, from_topics)
    if wait:
        _with_store(target, catch_up)


def _rebuild(target: str, config: "Config", *, yes: bool) -> None:
    from bridge.ops.projection.rebuild import Rebuild, read_journals
    from bridge.ops.projection.topics import SubscribedTopics

    if not yes:
        require_terminal()
    # The store is checked before the long read, which runs outside an event loop for Ctrl-C.
    checked = repair(target, lambda loaded, _: asyncio.sleep(0, loaded))
    cut = SubscribedTopics(checked, config)
    with StepProgress() as line, read_journals(checked, config, cut, line.step) as spools:

        async def apply(loaded: "Projection", repairs: "Repairs") -> int:
            await Rebuild(loaded, config, repairs, cut).run(spools, line.step)
            return sum(entity.events for entity in await repairs.control.waiting(loaded.name))

        line.clear()
        events = sum(spool.count for spool in spools.values())
        _confirm_reset(checked, f"{events} events are applied from the journal", yes=yes)
        letters = repair(target, apply)
    click.echo(f"rebuilt, with {letters} dead letters: its workers go on from the topics")


def _confirm_reset(loaded: "Projection", plan: str, *, yes: bool) -> None:
    click.echo(f"projection {loaded.name}: {plan}")
    if loaded.on_reset is None:
        click.echo("  it has no on_reset: every event is applied to the rows as they are now")
    confirm(yes=yes)


@projection.command()
@target_argument
@click.option("--topic", metavar="NAME", help="Needed if several topics are blocked.")
@click.option("--partition", type=int, metavar="N", help="Needed if several are blocked.")
@note_option
@_yes_option
def skip(target: str, topic: str | None, partition: int | None, note: str, *, yes: bool) -> None:
    """Pass the event that a projection has failed at.

    The event is never applied, until a reset. Who skipped it is recorded.
    """
    from bridge.projections.rebuild_mark import events_left

    async def run(loaded: "Projection", repairs: "Repairs") -> None:
        if events_left(await loaded.store.stored(loaded.name)) is not None:
            raise OperatorError(
                f"projection {loaded.name} has an unfinished rebuild, which cannot skip an event",
                "correct the handler or set on_error='dead_letter', and run `bridge projection "
                "reset --from-journal` again",
                code="command-refused",
            )
        blocked = await repairs.blocking_failures()
        found = [f for f in blocked if topic in (None, f.key.topic)]
        found = [f for f in found if partition in (None, f.key.partition)]
        if len(found) != 1:
            partitions = ", ".join(f"{f.key.topic}[{f.key.partition}]" for f in blocked)
            raise OperatorError(
                f"projection {loaded.name} is blocked at {partitions or 'no event'}",
                "choose one with --topic and --partition" if blocked else "run it until it fails",
                code="command-refused",
            )
        click.echo(f"projection {loaded.name}: {_describe(found[0])}")
        confirm(yes=yes)
        skipped = await repairs.skip(found[0], note)
        click.echo(
            "skipped: the workers go on after it" if skipped else "it has been passed meanwhile"
        )

    repair(target, run)


def repair(target: str, work: "Callable[[Projection, Repairs], Awaitable[T]]") -> T:
    """Load a projection, and do `work` while its store is open."""
    from bridge.ops.identity import operator_name
    from bridge.projections.repairs import Repairs

    return _with_store(target, lambda loaded: work(loaded, Repairs(loaded, operator_name())))


def _with_store(target: str, work: "Callable[[Projection], Awaitable[T]]") -> T:
    from bridge.projections.handlers.hosting import HandlerHost
    from bridge.projections.loader import load_projection
    from bridge.projections.stores.base import opened

    loaded = load_projection(target)

    async def run() -> T:
        # Django's `on_commit` functions have to finish when the store closes.
        with cancelled_by_sigterm() if isinstance(loaded.store, HandlerHost) else nullcontext():
            async with opened(loaded.store):
                return await work(loaded)

    return asyncio.run(run())


def _describe(failure: "PartitionFailure") -> str:
    from bridge.ops.text import printable

    event, (_, topic, partition) = failure.event, failure.key
    name = f"event {event.key.entity.decode()!r}/{event.sequence_nr}" if event else "the record"
    return printable(f"{name} at {topic}[{partition}] offset {failure.offset}: {failure.error}")
