"""``bridge cursors accept-routing``."""

import click

from bridge.cli.options import journal_option
from bridge.cli.state import CliState, pass_state

__all__ = ["accept_routing"]


@click.command()
@journal_option
@click.option("--dry-run", is_flag=True, help="Say what would move, change nothing.")
@pass_state
def accept_routing(state: CliState, journal: str | None, *, dry_run: bool) -> None:
    """Let relays go on after a change of topics.name, topics.map, topics.all or columns.

    Stop the relays first. Published events stay where they are; later ones follow the
    configuration.
    """
    from bridge.ops.cursors.accept_routing import RoutingUpdater  # noqa: PLC0415 - slow, like the next one
    from bridge.ops.text import printable  # noqa: PLC0415

    name = state.journal(journal)
    rerouting = RoutingUpdater(state.config, name)
    if not rerouting.moves and not rerouting.dropped:
        click.echo(f"journal {name}: the configuration moves no events; nothing to accept")
        return
    click.echo(f"journal {name}:")
    for move in rerouting.moves:
        click.echo(f"  moves {printable(move)}")
    for topic in rerouting.dropped:
        click.echo(f"  forgets the deleted topic {topic}")
    if dry_run:
        click.echo("nothing was changed")
        return
    rerouting.run()
    click.echo("accepted: start the relays; earlier events stay in the topics that have them")
