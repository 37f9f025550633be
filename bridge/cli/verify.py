"""``bridge verify``."""

import json
import signal
from typing import TYPE_CHECKING, Final

import click

from bridge.cli.options import journal_option, json_option
from bridge.cli.state import CliState, pass_state
from bridge.cli.verify_report import VerifyProgress, report_text
from bridge.cli.verify_watch import watch_journal

if TYPE_CHECKING:
    from bridge.config import Config

__all__ = ["EXIT_DIFFERENT", "verify"]

EXIT_DIFFERENT: Final = 1

_INTERVAL_S: Final = 60.0
_WATCH_SAMPLE: Final = 0.01


def _percentage(
    _context: click.Context, _option: click.Parameter, value: str | None
) -> float | None:
    """``1%`` → 0.01."""
    if value is None:
        return None
    try:
        share = float(value.removesuffix("%")) / 100
    except ValueError:
        share = -1.0
    if not value.endswith("%") or not 0 <= share <= 1:
        raise click.BadParameter(f"{value!r} is not a percentage from 0% to 100%")
    return share


@click.command()
@journal_option
@click.option(
    "--sample",
    callback=_percentage,
    metavar="N%",
    help="Compare this share of the entities, each with its whole history; another one each time. "
    "Default: 100%, with --watch 1%.",
)
@click.option(
    "--watch", is_flag=True, help="Go on until stopped: what is new, and a share of the rest."
)
@click.option(
    "--interval",
    "interval_s",
    type=click.FloatRange(min=0),
    metavar="S",
    help=f"Seconds between two rounds of --watch. Default: {_INTERVAL_S:g}.",
)
@click.option(
    "--keys-only",
    is_flag=True,
    help="Do not compare payloads, types and times: for applications that rewrite published rows.",
)
@json_option
@click.pass_context
@pass_state
def verify(
    state: CliState,
    context: click.Context,
    journal: str | None,
    sample: float | None,
    interval_s: float | None,
    *,
    watch: bool,
    keys_only: bool,
    as_json: bool,
) -> None:
    """Compare a journal with its topics; ends with 1 when they differ.

    Relay and writers may go on meanwhile. With --watch it prints each difference once, when it is
    found; SIGTERM or SIGINT ends it, with 1 if there was any.
    """
    if not watch and interval_s is not None:
        raise click.UsageError("--interval belongs to --watch")
    if not watch and sample == 0:
        raise click.UsageError("--sample 0% compares nothing; only with --watch is there more")
    if watch:
        clean = watch_journal(
            state,
            journal,
            _WATCH_SAMPLE if sample is None else sample,
            _INTERVAL_S if interval_s is None else interval_s,
            as_json=as_json,
            keys_only=keys_only,
        )
    else:
        clean = _once(state.config, state.journal(journal), sample or 1.0, as_json, keys_only)
    if not clean:
        context.exit(EXIT_DIFFERENT)


def _once(config: "Config", journal: str, sample: float, as_json: bool, keys_only: bool) -> bool:
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # it cleans up after both
    from bridge.ops.verify.run import verify as compare  # noqa: PLC0415 - slow

    with VerifyProgress() as view:
        report = compare(config, journal, sample=sample, meter=view.step, keys_only=keys_only)
    if as_json:
        click.echo(json.dumps(report.as_dict(), ensure_ascii=False, indent=2))
    else:
        click.echo(report_text(report))
    return report.clean
