"""``bridge cursors reanchor``."""

import sys
from typing import TextIO

import click

from bridge.cli.options import journal_option
from bridge.cli.state import CliState, pass_state
from bridge.errors import SetupError

__all__ = ["reanchor"]

_DONE = "done: start the relays"


@click.command()
@journal_option
@click.option("--dry-run", is_flag=True, help="Say what would be done, do nothing.")
@click.option("--yes", is_flag=True, help="Do not ask before it is done.")
@click.option(
    "--same-history",
    is_flag=True,
    help="The database has lost nothing and keeps its transaction ids (pg_upgrade, planned "
    "failover): keep the place, compare nothing.",
)
@click.option(
    "--by-number",
    is_flag=True,
    help="Events with equal numbers are the same, though they were rewritten in the journal.",
)
@click.option(
    "--report",
    type=click.File("w", encoding="utf-8"),
    help="Write every difference into this file, one JSON object a line.",
)
@pass_state
def reanchor(
    state: CliState,
    journal: str | None,
    *,
    dry_run: bool,
    yes: bool,
    same_history: bool,
    by_number: bool,
    report: TextIO | None,
) -> None:
    """Go on after a restore, a failover or an upgrade of the journal's database.

    Compares the journal with its topics, says how they differ, and asks. Then it publishes what the
    topics lack, and relays may start again; they have to be stopped until then. Interrupted, it is
    run again.
    """
    from bridge.ops.reanchor.reanchorer import Reanchorer  # noqa: PLC0415 - slow, like the next one
    from bridge.ops.reanchor.same_history import SameHistoryReanchorer  # noqa: PLC0415

    if not (dry_run or yes or sys.stdin.isatty()):
        raise click.UsageError("there is no terminal to ask on: add --yes, or --dry-run")
    name = state.journal(journal)
    if state.config.journals[name].strategy == "watermark":
        raise SetupError(
            f"journal {name}: a store without an order cannot be re-anchored yet",
            "delete the topics of the journal, its internal ones too, and begin anew",
            code="unsupported",
        )
    if same_history:
        kept = SameHistoryReanchorer(state.config, name)
        click.echo(f"journal {name}: {kept.summary}")
        if _go_on(dry_run=dry_run, yes=yes):
            kept.run()
            click.echo(_DONE)
        return
    reanchorer = Reanchorer(state.config, name, by_number=by_number, report=report)
    try:
        click.echo(f"journal {name}")
        for line in reanchorer.findings.lines():
            click.echo(f"  {line}")
        if _go_on(dry_run=dry_run, yes=yes):
            reanchorer.run()
            click.echo(_DONE)
    finally:
        reanchorer.close()


def _go_on(*, dry_run: bool, yes: bool) -> bool:
    if dry_run:
        click.echo("nothing was changed")
    elif not yes:
        click.confirm("Go on?", abort=True)
    return not dry_run
