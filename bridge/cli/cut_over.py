"""``bridge cut-over``."""

import json
import sys
from contextlib import closing
from typing import TYPE_CHECKING, Final

import click

from bridge.cli.options import (
    UNCHANGED,
    confirm,
    dry_run_option,
    journal_option,
    json_option,
    require_terminal,
    yes_option,
)
from bridge.cli.state import CliState, pass_state
from bridge.errors import OperatorError

if TYPE_CHECKING:
    from bridge.ops.cut_over.report import CutOverReport
    from bridge.reconcile.verdict import IfUnknown

__all__ = ["cut_over"]

# ruff: noqa: PLC0415 - the imports inside functions are slow, and help does without them

_RESULTS: Final = {
    "dry_run": UNCHANGED,
    "done": "done: start the relays",
    "already_done": "the cut-over has finished already; nothing was changed",
}


@click.command("cut-over")
@journal_option
@dry_run_option("Print the plan and change nothing.")
@yes_option()
@click.option(
    "--past-init",
    is_flag=True,
    help="Confirm that the connector's committed offset is after `bridge init`, where idle "
    "partitions cannot show it.",
)
@click.option(
    "--accept-differences",
    is_flag=True,
    help="Continue although values or headers differ from the connector's, or a topic has no "
    "record to compare. For a poller: take records that equal no row for another service's.",
)
@click.option(
    "--if-unknown",
    type=click.Choice(["skip", "publish"]),
    help="Decide about events that may have been published, or whose order is unknown.",
)
@click.option(
    "--quiet-period",
    "quiet_period_s",
    type=click.FloatRange(0, 3_600),
    default=5.0,
    metavar="S",
    help="Seconds for which the connector or poller must have written nothing. Default: 5.",
)
@json_option
@pass_state
def cut_over(
    state: CliState,
    journal: str | None,
    quiet_period_s: float,
    if_unknown: IfUnknown | None,
    *,
    dry_run: bool,
    yes: bool,
    past_init: bool,
    accept_differences: bool,
    as_json: bool,
) -> None:
    """Take the topics over from Debezium or a poller.

    Run `bridge init` while the connector runs, stop the connector, run this command, and start the
    relays. It matches records and events by the header id, checks that the relay would publish the
    same records, and publishes the events that the connector has not. Writers can keep running. If
    it is interrupted, run it again.

    For a poller that keeps its last id or time, set `columns.sent: false`. Records and rows are
    then matched by their content, and --dry-run lists the rows that the poller has skipped.
    """
    from bridge.admin.text import printable
    from bridge.ops.cut_over.command import CutOverCommand, is_cut_over

    if as_json and not (dry_run or yes):
        raise click.UsageError("--json does not prompt: add --yes or --dry-run")
    name = state.journal(journal)
    may_be_poller = state.config.journals[name].replaces_poller_without_mark
    if not (dry_run or yes or may_be_poller):
        require_terminal("--yes or --dry-run")
    if is_cut_over(state.config, name):
        _print_result(name, "already_done", None, as_json=as_json)
        return
    command = CutOverCommand(
        state.config,
        name,
        past_init=past_init,
        if_unknown=if_unknown,
        quiet_period_s=quiet_period_s,
        accept_differences=accept_differences,
    )
    with closing(command):
        if not as_json:
            click.echo(f"journal {name}")
            for line in command.report.lines():
                click.echo(f"  {printable(line)}")
        try:
            if dry_run or not yes:
                command.check()
            if not dry_run:
                # A relay would publish all of a poller's rows unasked, so a script needs no --yes.
                is_scripted = command.producer == "poller" and not sys.stdin.isatty()
                question = f"Is the {command.producer} stopped for good? Continue?"
                confirm(question, yes=yes or is_scripted)
                command.run()
        except OperatorError:
            if as_json:
                _print_result(name, "refused", command.report, as_json=True)
            raise
    _print_result(name, "dry_run" if dry_run else "done", command.report, as_json=as_json)


def _print_result(
    journal: str, result: str, report: CutOverReport | None, *, as_json: bool
) -> None:
    if as_json:
        shown = {"journal": journal, "result": result, **(report.as_dict() if report else {})}
        click.echo(json.dumps(shown, ensure_ascii=False, indent=2))
    else:
        click.echo(_RESULTS[result])
