"""``bridge demo``."""

import json
import logging
import secrets
from typing import Final

import click

from bridge.cli.options import json_option
from bridge.cli.progress import ProgressLine
from bridge.cli.signals import DeferredInterrupt

__all__ = ["demo"]

# ruff: noqa: PLC0415 - the imports inside functions are slow, and help does without them

EXIT_NOT_CLEAN: Final = 1

_EVENTS: Final = 3_000
_EVENTS_MAX: Final = 20_000
"""librdkafka's test cluster keeps only a few megabytes per partition."""

_LIMIT_S: Final = 10.0
_LINE_S: Final = 2.0


@click.command()
@click.option(
    "--events",
    type=click.IntRange(min=200, max=_EVENTS_MAX),
    help=f"Events to append. Default: {_EVENTS}, or as many as fit into {_LIMIT_S:g} s.",
)
@click.option("--fair", is_flag=True, help="No skew: timestamps follow commit order.")
@click.option(
    "--journal",
    metavar="URL",
    envvar="BRIDGE_DEMO_JOURNAL",
    help="A PostgreSQL database, or a new SQLite file (or BRIDGE_DEMO_JOURNAL).",
)
@click.option("--kafka", metavar="HOST:PORT", help="Bootstrap servers of a real Kafka cluster.")
@json_option
def demo(
    events: int | None, journal: str | None, kafka: str | None, *, fair: bool, as_json: bool
) -> None:
    """Compare bridge with a timestamp poller that loses events.

    Needs no server. With --journal and --kafka it uses real servers, under unique names, and cleans
    up afterwards. Exits with code 1 unless bridge delivered each event exactly once.
    """
    interruption = DeferredInterrupt()
    from bridge.demo.report import introduction, progress_text, report_json, report_text
    from bridge.demo.result import DemoProgress
    from bridge.demo.run import DemoOptions, run_demo

    _quiet()
    options = DemoOptions(
        run=f"bridge-demo-{secrets.token_hex(3)}",
        events=events or _EVENTS,
        limit_s=float("inf") if events else _LIMIT_S,
        fair=fair,
        journal=journal,
        kafka=kafka,
    )
    click.echo(introduction(options), err=as_json)
    with ProgressLine(_LINE_S) as line:

        def show(now: DemoProgress) -> None:
            interruption.check()
            line.show(lambda: progress_text(now))

        result = run_demo(options, show)
    interruption.check()
    if as_json:
        click.echo(json.dumps(report_json(options, result), indent=2))
    else:
        click.echo(report_text(options, result))
    if not result.clean:
        raise click.exceptions.Exit(EXIT_NOT_CLEAN)


def _quiet() -> None:
    """Log only warnings and errors, unless debugging."""
    logger = logging.getLogger("bridge")
    if logger.level == logging.INFO:
        logger.setLevel(logging.WARNING)
