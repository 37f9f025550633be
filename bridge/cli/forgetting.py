"""``bridge cursors forget-missing``."""

import sys

import click

from bridge.cli.options import journal_option
from bridge.cli.state import CliState, pass_state

__all__ = ["forget_missing"]


@click.command()
@journal_option
@click.option("--yes", is_flag=True, help="Do not ask: no transaction is open in the database.")
@pass_state
def forget_missing(state: CliState, journal: str | None, *, yes: bool) -> None:
    """Give up the ids that are missing in a journal with ordering gaps.

    For databases that do not tell bridge who may hold them. Stop the relays and everything that
    writes to the journal first: an event that is committed later with one of these ids may be lost.
    """
    from bridge.ops.cursors.forget_missing import MissingIdExpirer  # noqa: PLC0415 - slow

    if not (yes or sys.stdin.isatty()):
        raise click.UsageError("there is no terminal to ask on: add --yes")
    name = state.journal(journal)
    forgetting = MissingIdExpirer(state.config, name)
    click.echo(f"journal {name}: {max(forgetting.missing.values())} ids are missing")
    if not yes:
        click.confirm(
            "Is every transaction ended that may have written to the journal?", abort=True
        )
    forgetting.run()
    click.echo("forgotten: start the relays, then the writers")
