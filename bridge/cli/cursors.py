"""``bridge cursors``: what the relays have committed, and how many share it."""

import json

import click

from bridge.cli.forgetting import forget_missing
from bridge.cli.options import journal_option, journals_option, json_option
from bridge.cli.reanchor import reanchor
from bridge.cli.routing import accept_routing
from bridge.cli.state import CliState, pass_state

__all__ = ["cursors"]


@click.group()
def cursors() -> None:
    """The cursors that relays have committed: look at them, change them as a whole."""


@cursors.command()
@journals_option
@json_option
@pass_state
def show(state: CliState, journal: str | None, as_json: bool) -> None:
    """Print the last committed cursors of each journal, one for each shard."""
    from bridge.kafka.factory import kafka_topics  # noqa: PLC0415 - slow, like the next ones
    from bridge.ops.cursors.show import cursor_json, cursor_lines, read_cursors  # noqa: PLC0415
    from bridge.ops.text import printable  # noqa: PLC0415

    topics = kafka_topics(state.config)
    found = {n: read_cursors(state.config, n, topics) for n in state.journals(journal)}
    if as_json:
        shown = {name: [cursor_json(one) for one in cursors] for name, cursors in found.items()}
        click.echo(json.dumps(shown, indent=2))
        return
    for name, cursors in found.items():
        if not cursors:
            click.echo(f"journal {name}: no cursor, no relay has committed yet")
        for one in cursors:
            click.echo(f"journal {name}, shard {one.cursor.shard} of {one.cursor.shards}")
            for label, value in cursor_lines(one):
                click.echo(f"  {label:12}{printable(value)}")


@cursors.command()
@journal_option
@click.option("--shards", type=click.IntRange(1, 64), required=True, help="How many are wanted.")
@click.option("--dry-run", is_flag=True, help="Say what would be done, do nothing.")
@pass_state
def reshard(state: CliState, journal: str | None, shards: int, dry_run: bool) -> None:
    """Change the number of shards of a journal; its relays have to be stopped.

    Interrupted, it is run again with the same number and goes on.
    """
    from bridge.ops.cursors.reshard import Resharder  # noqa: PLC0415 - slow

    name = state.journal(journal)
    resharder = Resharder(state.config, name, shards)
    change = resharder.plan.change
    if resharder.plan.is_done:
        click.echo(f"journal {name}: it has {shards} shards")
        return
    click.echo(f"journal {name}: from {change.before} to {change.after} shards")
    if dry_run:
        left = ", ".join(str(shard) for shard in resharder.plan.unfinished)
        click.echo(f"  to be done: shards {left}; nothing was changed")
        return
    resharder.run()
    click.echo(f"  done: set relay.shards={shards} and start the relays")


cursors.add_command(accept_routing)
cursors.add_command(forget_missing)
cursors.add_command(reanchor)
