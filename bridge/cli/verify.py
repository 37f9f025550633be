"""``bridge verify``."""

import json
import signal
import sys
import time
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

import click

from bridge.cli.options import journal_option, json_option
from bridge.cli.progress import StepProgress
from bridge.cli.signals import StopRequest
from bridge.cli.state import CliState, pass_state
from bridge.core.plurals import count_of
from bridge.errors import UnavailableError

if TYPE_CHECKING:
    from bridge.config import Config
    from bridge.ops.verify.watch import Round, VerifyWatcher

__all__ = ["verify", "watch_journal"]

# ruff: noqa: PLC0415 - the imports inside functions are slow, and help does without them

EXIT_DIFFERENT: Final = 1

_INTERVAL_S: Final = 60.0
_SLOT_INTERVAL_S: Final = 15.0
"""A round finds new rows in the 30 s of WAL that the slot keeps. A later one reads every row."""

_WATCH_SAMPLE: Final = 0.01


def _percentage(
    _context: click.Context, _option: click.Parameter, value: str | None
) -> float | None:
    """Parse a percentage: ``1%`` is 0.01."""
    if value is None:
        return None
    try:
        fraction = float(value.removesuffix("%")) / 100
    except ValueError:
        fraction = -1.0
    if not value.endswith("%") or not 0 <= fraction <= 1:
        raise click.BadParameter(f"{value!r} is not a percentage from 0% to 100%")
    return fraction


@click.command()
@journal_option
@click.option(
    "--sample",
    callback=_percentage,
    metavar="N%",
    help="Compare the whole history of a random sample of the entities. "
    "Default: 100%, with --watch 1%.",
)
@click.option("--watch", is_flag=True, help="Keep comparing new events and a sample of older ones.")
@click.option(
    "--interval",
    "interval_s",
    type=click.FloatRange(min=0),
    metavar="S",
    help=f"Seconds between two rounds of --watch. Default: {_INTERVAL_S:g}, and "
    f"{_SLOT_INTERVAL_S:g} for an event store with ordering wal.",
)
@click.option(
    "--keys-only",
    is_flag=True,
    help="Do not compare payloads, types and times: for applications that rewrite published rows.",
)
@click.option(
    "--write-receipts",
    is_flag=True,
    help="Let the clean-up delete the rows that are found in the topics, such as those that were "
    "published before it was turned on.",
)
@json_option
@pass_state
def verify(
    state: CliState,
    journal: str | None,
    sample: float | None,
    interval_s: float | None,
    *,
    watch: bool,
    keys_only: bool,
    write_receipts: bool,
    as_json: bool,
) -> None:
    """Compare a journal with its topics.

    Exits with code 1 if they differ, or else with code 6 if a report of a loss is open. Relays and
    writers can keep running. With --watch it prints each difference once, until SIGTERM or SIGINT,
    and exits with code 1 if it found any.
    """
    if not watch and interval_s is not None:
        raise click.UsageError("--interval requires --watch")
    if not watch and sample == 0:
        raise click.UsageError("--sample 0% compares nothing without --watch")
    if write_receipts and (watch or keys_only or sample is not None):
        raise click.UsageError("--write-receipts excludes --watch, --keys-only and --sample")
    if watch:
        clean = watch_journal(
            state,
            journal,
            _WATCH_SAMPLE if sample is None else sample,
            interval_s,
            as_json=as_json,
            keys_only=keys_only,
        )
    else:
        name = state.journal(journal)
        clean = _once(state.config, name, sample or 1.0, as_json, keys_only, write_receipts)
    if not clean:
        raise click.exceptions.Exit(EXIT_DIFFERENT)


def _once(
    config: Config, journal: str, sample: float, as_json: bool, keys_only: bool, receipts: bool
) -> bool:
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # clean up as after SIGINT
    from bridge.admin.losses import require_no_losses
    from bridge.ops.verify.view import report_text
    from bridge.reconcile.verification.run import verify as compare

    with StepProgress() as view:
        report = compare(
            config,
            journal,
            sample=sample,
            progress=view.step,
            keys_only=keys_only,
            with_receipts=receipts,
        )
    if as_json:
        click.echo(json.dumps(report.as_dict(), ensure_ascii=False, indent=2))
    else:
        click.echo(report_text(report))
        if receipts and report.paired:
            click.echo("receipts written: `bridge status` counts any rows that still stay")
    if report.unproven:
        rows = count_of(report.unproven, "row")
        click.echo(
            f"{rows} of compacted topics got no receipt, because such a row may be newer than its "
            "key's record. Stop the relays and run `bridge cursors reanchor`, which asks for your "
            "decision with --if-unknown, and lets the clean-up delete all of them",
            err=True,
        )
    if report.clean:
        require_no_losses(journal, report.losses)
    return report.clean


def watch_journal(
    state: CliState,
    journal: str | None,
    sample: float,
    interval_s: float | None,
    *,
    as_json: bool,
    keys_only: bool = False,
) -> bool:
    """Compare until SIGTERM or SIGINT, and return whether no difference was found.

    Args:
        as_json: print JSON lines even on a terminal.
    """
    stop = StopRequest()
    stop.listen()
    from bridge.admin.losses import require_no_losses
    from bridge.ops.verify.view import json_lines, text_lines
    from bridge.ops.verify.watch import VerifyWatcher

    lines = json_lines if as_json or not sys.stdout.isatty() else text_lines
    clean, last = True, None
    with StepProgress() as view:
        try:
            stop.on_stop(_interrupt)
            name = state.journal(journal)
            if interval_s is None:
                settings = state.config.journals[name]
                needs_wal = settings.capabilities.has_slot and not settings.is_outbox_from_log
                interval_s = _SLOT_INTERVAL_S if needs_wal else _INTERVAL_S
            with VerifyWatcher(state.config, name, sample, view.step, keys_only=keys_only) as watch:
                for found in _rounds(watch, interval_s, stop):
                    clean = clean and found.report.clean
                    view.clear()
                    click.echo("\n".join(lines(found)))
                    last = found.report
        except KeyboardInterrupt:
            pass  # the normal way to stop
    if last is None:
        said = "stopped in the first round: no record was compared"
        click.echo(json.dumps({"result": "nothing_compared"}) if lines is json_lines else said)
    elif clean:
        require_no_losses(last.journal, last.losses)
    return clean


def _interrupt() -> None:
    raise KeyboardInterrupt  # at once, because a round may take minutes


def _rounds(watch: VerifyWatcher, interval_s: float, stop: StopRequest) -> Iterator[Round]:
    """Yield rounds until stopped. An outage is fatal in the first round and retried later."""
    from bridge.logs import get_logger

    log = get_logger("bridge.verify")
    yield watch.round()
    while not stop.received:  # a finalizer may have swallowed the KeyboardInterrupt
        time.sleep(interval_s)
        try:
            yield watch.round()
        except UnavailableError as error:
            log.warning("not compared, trying again", error=str(error), after_s=interval_s)
