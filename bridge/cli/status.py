"""``bridge status``."""

import json

import click

from bridge.cli.options import journals_option, json_option
from bridge.cli.state import CliState, pass_state
from bridge.clock import wall_clock_ms

__all__ = ["status"]


@click.command()
@journals_option
@json_option
@pass_state
def status(state: CliState, journal: str | None, as_json: bool) -> None:
    """Show each journal's cursor, lag and problems.

    The lag is measured in the journal, so no relay needs to run. Exits with code 6 if an operator
    must act, as on a report of a loss, and with code 4 if a server is unreachable.
    """
    from bridge.ops.status.collect import collect_status  # noqa: PLC0415 - slow
    from bridge.ops.status.view import status_json, status_text  # noqa: PLC0415 - slow

    found = [collect_status(state.config, name) for name in state.journals(journal)]
    now_ms = wall_clock_ms()
    if as_json:
        shown = [status_json(status, now_ms) for status in found]
        click.echo(json.dumps({"app": state.config.app, "journals": shown}, indent=2))
    else:
        click.echo("\n\n".join(status_text(status, now_ms) for status in found))
    raise click.exceptions.Exit(max(status.exit_code for status in found))
