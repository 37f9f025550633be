"""``bridge dlq``."""

import json
from typing import TYPE_CHECKING

import click

from bridge.cli.options import journal_option, journals_option, json_option
from bridge.cli.state import CliState, pass_state
from bridge.clock import wall_clock_ms
from bridge.errors import ConfigError, OperatorError

if TYPE_CHECKING:
    from bridge.ops.dlq.replay import ReleaseResults

__all__ = ["dlq"]

# ruff: noqa: PLC0415 - the imports inside functions are slow, and help does without them

wait_option = click.option(
    "--wait",
    "wait_s",
    type=click.FloatRange(min=0),
    default=30.0,
    show_default=True,
    metavar="S",
    help="Seconds to wait for the relay to respond.",
)

type_option = click.option(
    "--type",
    "aggregate_type",
    metavar="TYPE",
    help="Only this aggregate type, as `dlq list` shows it.",
)


@click.group()
def dlq() -> None:
    """Inspect, replay or discard events that cannot be published."""


@dlq.command("list")
@journals_option
@json_option
@pass_state
def list_(state: CliState, journal: str | None, as_json: bool) -> None:
    """List parked entities, oldest first, and discarded events."""
    from bridge.kafka.factory import kafka_topics, read_parked
    from bridge.ops.dlq.listing import parked_json, parked_text

    topics = kafka_topics(state.config)
    found = {n: read_parked(state.config, n, topics) for n in state.journals(journal)}
    if as_json:
        click.echo(json.dumps({n: parked_json(ledger) for n, ledger in found.items()}, indent=2))
        return
    now_ms = wall_clock_ms()
    click.echo("\n\n".join(parked_text(n, ledger, now_ms) for n, ledger in found.items()))


@dlq.command()
@click.argument("persistence_id", metavar="PID")
@type_option
@journal_option
@click.option("--payload", is_flag=True, help="Also print the payloads.")
@json_option
@pass_state
def show(
    state: CliState,
    persistence_id: str,
    journal: str | None,
    *,
    aggregate_type: str | None,
    payload: bool,
    as_json: bool,
) -> None:
    """Print the dead letters of one parked entity."""
    from bridge.ops.dlq.listing import dead_letter_json, dead_letter_text, dead_letters
    from bridge.ops.dlq.replay import find_parked

    name = state.journal(journal)
    for entity in find_parked(state.config, name, persistence_id, aggregate_type):
        for number, record in dead_letters(state.config, name, entity):
            if as_json:
                click.echo(json.dumps(dead_letter_json(number, record, payload=payload)))
            else:
                click.echo(dead_letter_text(number, record, payload=payload))


@dlq.command()
@click.argument("persistence_id", metavar="[PID]", required=False)
@click.option("--all", "everything", is_flag=True, help="Replay all parked entities.")
@type_option
@journal_option
@wait_option
@pass_state
def replay(
    state: CliState,
    persistence_id: str | None,
    *,
    everything: bool,
    aggregate_type: str | None,
    journal: str | None,
    wait_s: float,
) -> None:
    """Make the relay publish an entity's parked events, in order.

    Exits with code 6 if events are still parked, because no relay has responded or an event still
    cannot be sent.
    """
    from bridge.kafka.factory import kafka_topics, read_parked
    from bridge.ops.dlq.replay import find_parked, release

    if everything == (persistence_id is not None):
        raise ConfigError(
            "replay needs either a persistence id or --all", "pass exactly one of them"
        )
    name = state.journal(journal)
    if persistence_id is None:
        found = read_parked(state.config, name, kafka_topics(state.config)).entities.values()
        parked = [entity for entity in found if aggregate_type in (None, entity.aggregate_type)]
    else:
        parked = find_parked(state.config, name, persistence_id, aggregate_type)
    if not parked:
        how = "" if aggregate_type is None else f" by the type {aggregate_type!r}"
        click.echo(f"journal {name}: nothing is parked{how}")
        return
    _print_results(release(state.config, name, dict.fromkeys(parked), "", wait_s))


@dlq.command()
@click.argument("persistence_id", metavar="PID")
@click.argument("sequence_nr", metavar="SEQ", type=int)
@journal_option
@click.option("--note", default="", help="The reason, stored in the audit record.")
@wait_option
@pass_state
def discard(
    state: CliState,
    persistence_id: str,
    sequence_nr: int,
    *,
    journal: str | None,
    note: str,
    wait_s: float,
) -> None:
    """Discard an entity's first parked event and replay the rest.

    This cannot be undone. The journal keeps the event, but it is never published. The user and host
    that ran the command are recorded.
    """
    from bridge.ops.dlq.replay import find_parked, release

    name = state.journal(journal)
    found = find_parked(state.config, name, persistence_id)
    entity = next((entity for entity in found if entity.holds(sequence_nr)), found[0])
    if sequence_nr != entity.first:
        raise ConfigError(
            f"the first parked event of {persistence_id!r} is {entity.first}, not {sequence_nr}",
            "only the first parked event can be discarded, so that the others stay in order",
        )
    _print_results(release(state.config, name, {entity: sequence_nr}, note, wait_s))


def _print_results(results: ReleaseResults) -> None:
    from bridge.admin.text import printable
    from bridge.ops.dlq.listing import entity_name

    for entity, reason in results.items():
        outcome = "released" if reason is None else f"still parked: {reason}"
        click.echo(f"{entity_name(entity)}: {printable(outcome)}")
    if any(reason is not None for reason in results.values()):
        raise click.exceptions.Exit(OperatorError.exit_code)
