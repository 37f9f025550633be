"""``bridge projection dlq``."""

import json
from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from bridge.cli.options import json_option
from bridge.cli.projection import note_option, repair, target_argument
from bridge.clock import wall_clock_ms
from bridge.core.plurals import count_of
from bridge.errors import ConfigError, OperatorError

if TYPE_CHECKING:
    from bridge.projections import Projection
    from bridge.projections.repairs import Repairs
    from bridge.projections.stores.control import WaitingEntity

__all__ = ["projection_dlq"]

# ruff: noqa: PLC0415 - the imports inside functions are slow, and help does without them

_journal_option = click.option("--journal", metavar="NAME", help="Only entities of this journal.")


@click.group("dlq")
def projection_dlq() -> None:
    """List, retry or discard a projection's dead letters."""


@projection_dlq.command("list")
@target_argument
@json_option
def list_(target: str, *, as_json: bool) -> None:
    """List waiting entities, and events that were left out."""
    from bridge.ops.projection.dead_letters import dead_letter_lines, dead_letters_json

    async def run(loaded: Projection, repairs: Repairs) -> None:
        waiting = await repairs.control.waiting(loaded.name)
        skipped = await repairs.control.skipped(loaded.name)
        if as_json:
            click.echo(json.dumps(dead_letters_json(waiting, skipped), indent=2))
        else:
            click.echo("\n".join(dead_letter_lines(waiting, skipped, wall_clock_ms())))

    repair(target, run)


@projection_dlq.command()
@target_argument
@click.argument("persistence_id", metavar="[PID]", required=False)
@click.option("--all", "everything", is_flag=True, help="Retry all entities.")
@_journal_option
def retry(
    target: str, persistence_id: str | None, journal: str | None, *, everything: bool
) -> None:
    """Apply an entity's dead letters, in order.

    This command runs the handler itself. Exits with code 6 if an event fails again.
    """
    from bridge.ops.projection.dead_letters import select_entities

    if everything == (persistence_id is not None):
        raise click.UsageError("give either a persistence id or --all")

    async def run(loaded: Projection, repairs: Repairs) -> None:
        waiting = await repairs.control.waiting(loaded.name)
        found = select_entities(loaded.name, waiting, persistence_id, journal)
        if not found:
            click.echo(f"projection {loaded.name} has no dead letters")
        await _retry(repairs, found)

    repair(target, run)


@projection_dlq.command()
@target_argument
@click.argument("persistence_id", metavar="PID")
@click.argument("sequence_nr", metavar="SEQ", type=int)
@_journal_option
@note_option
def discard(
    target: str, persistence_id: str, sequence_nr: int, journal: str | None, note: str
) -> None:
    """Drop an entity's first dead letter, and retry the rest.

    The event is never applied, until a reset. Who discarded it is recorded.
    """
    from bridge.ops.projection.dead_letters import event_name, select_entities

    async def run(loaded: Projection, repairs: Repairs) -> None:
        waiting = await repairs.control.waiting(loaded.name)
        found = select_entities(loaded.name, waiting, persistence_id, journal)
        first = found[0].first
        if len(found) > 1:
            raise ConfigError(f"several journals have {persistence_id!r}", "add --journal NAME")
        if first.event.sequence_nr != sequence_nr:
            raise ConfigError(
                f"the first dead letter of that entity is {event_name(first.event)}",
                "only the first can be discarded, so that the others stay in order",
            )
        done = "discarded" if await repairs.discard(first, note) else "was retried meanwhile"
        click.echo(f"{event_name(first.event)} {done}")
        await _retry(repairs, found)

    repair(target, run)


async def _retry(repairs: Repairs, entities: Sequence[WaitingEntity]) -> None:
    from bridge.admin.text import printable
    from bridge.ops.projection.dead_letters import event_name
    from bridge.projections.stores.control import entity_of

    failures = 0
    for first, _ in entities:
        applied, failed = await repairs.retry(entity_of(first.event))
        rest = f"; {event_name(failed[0].event)} failed: {failed[1]}" if failed else ""
        events = count_of(applied, "event")
        click.echo(printable(f"{first.event.persistence_id!r}: {events} applied{rest}"))
        failures += failed is not None
    if failures:
        raise click.exceptions.Exit(OperatorError.exit_code)
