"""``bridge acknowledge``."""

import click

from bridge.cli.options import journal_option
from bridge.cli.pause import paused_for_command
from bridge.cli.state import CliState, pass_state
from bridge.core.model.losses import BYPASSED_ROWS, LossCause

__all__ = ["acknowledge"]

# ruff: noqa: PLC0415 - the imports inside functions are slow, and help does without them

_CAUSES = sorted([BYPASSED_ROWS, *(cause.key for cause in LossCause)])


@click.command()
@click.argument("causes", nargs=-1, type=click.Choice(_CAUSES), metavar="[CAUSE]...")
@journal_option
@pass_state
def acknowledge(state: CliState, causes: tuple[str, ...], journal: str | None) -> None:
    """Close the reports of lost events that `bridge status` shows.

    Closes all of them, unless causes are named. The alert ends, and `bridge verify` can agree
    again. It publishes no event. The relays pause for a few seconds.
    """
    from bridge.admin.context import JournalContext
    from bridge.admin.health.bypassed import accept_unseen_rows
    from bridge.admin.losses import describe_loss, known_losses
    from bridge.ops.acknowledge import acknowledge_losses

    name = state.journal(journal)
    context = JournalContext(state.config, name)
    chosen = causes or _CAUSES
    reported = known_losses(context, context.ledger())
    losses = {cause: at_ms for cause, at_ms in reported.items() if cause.key in chosen}
    if BYPASSED_ROWS in chosen and accept_unseen_rows(context):
        click.echo(f"journal {name}: acknowledged the rows that bypassed the trigger")
    elif not losses:
        click.echo(f"journal {name}: nothing to acknowledge")
    if not losses:
        return
    with paused_for_command(state, name):
        acknowledge_losses(context, losses)
    for cause, at_ms in losses.items():
        click.echo(f"journal {name}: acknowledged {cause.key}: {describe_loss(cause, at_ms)}")
