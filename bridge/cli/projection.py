"""``bridge projection``."""

import asyncio
import json
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, ExitStack, nullcontext
from functools import partial
from typing import TYPE_CHECKING

import click

from bridge.cli.options import confirm, json_option, require_terminal, yes_option
from bridge.cli.progress import StepProgress, show_catching_up
from bridge.cli.signals import cancelled_by_sigterm
from bridge.cli.state import CliState, pass_state
from bridge.clock import wall_clock_ms
from bridge.core.plurals import count_of
from bridge.errors import OperatorError

if TYPE_CHECKING:
    from bridge.config import Config
    from bridge.projections import Projection
    from bridge.projections.repairs import Repairs
    from bridge.projections.stores.control import PartitionFailure
    from bridge.reconcile.verdict import IfUnknown

__all__ = ["note_option", "projection", "repair", "target_argument"]

# ruff: noqa: PLC0415 - the imports inside functions are slow, and help does without them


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
@click.argument("targets", metavar="MODULE:NAME...", nargs=-1, required=True)
@_yes_option
@click.option("--wait", is_flag=True, help="Show progress until the workers have caught up.")
@click.option(
    "--from-journal",
    is_flag=True,
    help="Apply the published events from the journal, in this process, instead of the topics.",
)
@click.option(
    "--if-unknown",
    type=click.Choice(["skip", "publish"]),
    help="With --from-journal, decide about rows whose order or identity is unknown.",
)
@click.option(
    "--keep-rows", is_flag=True, help="Take the rows that on_reset leaves for the right ones."
)
@pass_state
def reset(
    state: CliState,
    targets: Sequence[str],
    *,
    yes: bool,
    wait: bool,
    from_journal: bool,
    if_unknown: IfUnknown | None,
    keep_rows: bool,
) -> None:
    """Rebuild a read model from the start.

    Clears the offsets, the dedupe state and the dead letters, and calls the projection's on_reset
    in the same transaction. Running workers then start again. Projections that share a table
    are reset together.
    """
    from bridge.ops.projection.catch_up import CatchUp
    from bridge.ops.projection.resets import reset_together
    from bridge.ops.projection.topics import SubscribedTopics
    from bridge.projections.repairs import Restart

    if if_unknown and not from_journal:
        raise click.UsageError("--if-unknown needs --from-journal")
    config = state.config
    projections = _load(targets)

    async def from_topics() -> None:
        restarts = []
        for loaded in projections:
            topics = await asyncio.to_thread(SubscribedTopics, loaded, config)
            starts = await asyncio.to_thread(topics.starts)
            where = " at their ends, as it has start='now'" if loaded.start == "now" else ""
            partitions = count_of(len(starts), "partition")
            click.echo(f"projection {loaded.name}: {partitions} would start again{where}")
            restarts.append(Restart(loaded, topics.by_tag, starts))
        confirm(yes=yes)
        await reset_together(restarts, config, keep_rows=keep_rows)
        click.echo("reset: its workers rebuild the read model")

    async def catch_up(loaded: Projection) -> None:
        topics = await asyncio.to_thread(SubscribedTopics, loaded, config)
        await show_catching_up(CatchUp(loaded, config, topics, partial(click.echo, err=True)).lag)
        click.echo("caught up")

    if from_journal:
        _rebuild(projections, config, if_unknown, yes=yes, keep_rows=keep_rows)
    else:
        _with_stores(projections, from_topics)
    for loaded in projections if wait else ():
        _with_stores([loaded], partial(catch_up, loaded))


def _rebuild(
    projections: Sequence[Projection],
    config: Config,
    if_unknown: IfUnknown | None,
    *,
    yes: bool,
    keep_rows: bool,
) -> None:
    from bridge.ops.projection.rebuild import Rebuild, read_journals
    from bridge.ops.projection.resets import reset_together
    from bridge.ops.projection.topics import SubscribedTopics

    if not yes:
        require_terminal()
    # The store is checked before the long read, which runs outside an event loop for Ctrl-C.
    _with_stores(projections, partial(asyncio.sleep, 0))
    with StepProgress() as line, ExitStack() as stack:
        rebuilds = []
        for loaded in projections:
            cut = SubscribedTopics(loaded, config)
            spools = stack.enter_context(read_journals(loaded, config, cut, if_unknown, line.step))
            rebuilds.append(Rebuild(loaded, config, cut, spools))
            line.clear()
            events = sum(spool.count for spool in spools.values())
            counted = count_of(events, "event is", "events are")
            click.echo(f"projection {loaded.name}: {counted} applied from the journal")
            if skipped := sum(spool.counts.unknown for spool in spools.values()):
                rows = count_of(skipped, "row")
                click.echo(f"  left out: {rows} whose order or identity is unknown")
            if unnumbered := sum(spool.counts.unreadable for spool in spools.values()):
                rows = count_of(unnumbered, "row that was", "rows that were")
                click.echo(
                    f"  left out: {rows} changed or deleted meanwhile, or that bypassed "
                    "the trigger; `bridge verify` lists those that exist"
                )
            if deleted := sum(spool.counts.deleted for spool in spools.values()):
                published = count_of(deleted, "published event")
                click.echo(f"  left out: {published} without a matching row")
            if any(spool.counts.may_lack_more for spool in spools.values()):
                click.echo(
                    "  not counted: deleted rows whose records have expired, or that a poller "
                    "had sent"
                )

        async def apply() -> int:
            restarts = [rebuild.restart for rebuild in rebuilds]
            await reset_together(restarts, config, keep_rows=keep_rows)
            for rebuild in rebuilds:
                await rebuild.run(line.step)
            waiting = [await loaded.store.control.waiting(loaded.name) for loaded in projections]
            return sum(entity.events for entities in waiting for entity in entities)

        confirm(yes=yes)
        letters = _with_stores(projections, apply)
    counted = count_of(letters, "dead letter")
    click.echo(f"rebuilt, with {counted}: its workers go on from the topics")


@projection.command()
@target_argument
@_yes_option
def accept(target: str, *, yes: bool) -> None:
    """Let a projection go on with its tables as they are.

    Use it if the projection has stopped at a change that was intended, such as a table that the
    application empties. Rows that are missing stay missing.
    """
    from bridge.ops.projection.resets import accept_tables

    async def run(loaded: Projection) -> None:
        click.echo(f"projection {loaded.name}: its tables are taken to match its offsets")
        confirm(yes=yes)
        await accept_tables(loaded)
        click.echo("accepted: start the projection")

    _with_store(target, run)


@projection.command()
@target_argument
@click.argument("old", metavar="OLD")
@_yes_option
def retire(target: str, old: str, *, yes: bool) -> None:
    """Delete the offsets and dead letters of the projection named OLD.

    MODULE:NAME is its successor, or any other projection with the same store. Workers of OLD stop,
    and refuse to start again. Its read model's tables are left for you to drop.
    """
    from bridge.ops.projection.resets import require_retirable

    async def run(loaded: Projection) -> None:
        lineage = await require_retirable(loaded, old)
        known = await lineage.is_known(old)
        plan = "its offsets and dead letters are deleted" if known else "it has never run here"
        click.echo(f"projection {old}: {plan}")
        confirm(yes=yes)
        await lineage.retire(old)
        click.echo("retired: remove it from your deployment, and drop its tables")

    _with_store(target, run)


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
    from bridge.projections.hints import command
    from bridge.projections.rebuild_mark import events_left

    async def run(loaded: Projection, repairs: Repairs) -> None:
        if events_left(await loaded.store.stored(loaded.name)) is not None:
            raise OperatorError(
                f"projection {loaded.name} has an unfinished rebuild, which cannot skip an event",
                "correct the handler or set on_error='dead_letter', and run "
                f"{command('reset', loaded.name, '--from-journal')} again",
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


def repair[T](target: str, work: Callable[[Projection, Repairs], Awaitable[T]]) -> T:
    """Load a projection, and do `work` while its store is open."""
    from bridge.admin.identity import operator_name
    from bridge.projections.repairs import Repairs

    return _with_store(target, lambda loaded: work(loaded, Repairs(loaded, operator_name())))


def _with_store[T](target: str, work: Callable[[Projection], Awaitable[T]]) -> T:
    [loaded] = _load([target])
    return _with_stores([loaded], partial(work, loaded))


def _load(targets: Sequence[str]) -> list[Projection]:
    """Call this once in a command: a module's ``__getattr__`` may make a new store each time."""
    from bridge.projections.loader import load_projection

    return [load_projection(target) for target in dict.fromkeys(targets)]


def _with_stores[T](projections: Sequence[Projection], work: Callable[[], Awaitable[T]]) -> T:
    from bridge.projections.handlers.hosting import HandlerHost
    from bridge.projections.stores.base import opened

    async def run() -> T:
        # Django's `on_commit` functions have to finish when the store closes.
        is_hosted = isinstance(projections[0].store, HandlerHost)
        with cancelled_by_sigterm() if is_hosted else nullcontext():
            async with AsyncExitStack() as stack:
                for loaded in projections:
                    await stack.enter_async_context(opened(loaded.store))
                return await work()

    return asyncio.run(run())


def _describe(failure: PartitionFailure) -> str:
    from bridge.admin.text import printable

    event, (_, topic, partition) = failure.event, failure.key
    name = f"event {event.key.entity.decode()!r}/{event.sequence_nr}" if event else "the record"
    return printable(f"{name} at {topic}[{partition}] offset {failure.offset}: {failure.error}")
