"""``bridge check``."""

import json
from collections.abc import Iterable, Iterator
from itertools import chain
from typing import TYPE_CHECKING, NoReturn

import click

from bridge.cli.options import journals_option, json_option, watch_option
from bridge.cli.progress import watch_progress
from bridge.cli.state import CliState, pass_state
from bridge.clock import wall_clock_ms

if TYPE_CHECKING:
    from bridge.admin.check_result import CheckResult

__all__ = ["check", "print_checks"]


@click.command()
@click.option("--connect", is_flag=True, help="Also check the servers.")
@watch_option("Compare each new row with the running poller's record for so long.")
@journals_option
@json_option
@pass_state
def check(state: CliState, connect: bool, watch_s: int, journal: str | None, as_json: bool) -> None:
    """Check that the relay can run, without writing anything.

    Exits with code 3 if a check fails, and with code 4 if a server is unreachable.
    """
    from bridge.ops.check.configuration import check_configuration  # noqa: PLC0415 - slow
    from bridge.ops.check.servers import check_servers  # noqa: PLC0415

    names = state.journals(journal)
    now_ms = wall_clock_ms()
    servers = check_servers(state.config, names, now_ms) if connect else ()
    shadow = _shadow_run(state, state.journal(journal), watch_s) if watch_s else ()
    print_checks(chain(check_configuration(state.config, names), servers, shadow), as_json=as_json)


def _shadow_run(state: CliState, journal: str, seconds: int) -> Iterator[CheckResult]:
    from bridge.admin.check_result import catch_errors  # noqa: PLC0415 - slow
    from bridge.admin.context import JournalContext  # noqa: PLC0415
    from bridge.ops.check.shadow import check_in_shadow  # noqa: PLC0415

    with watch_progress() as progress:
        checks = check_in_shadow(JournalContext(state.config, journal), seconds, progress)
        results = list(catch_errors(f"journal {journal}", checks))
    yield from results


def print_checks(checks: Iterable[CheckResult], *, as_json: bool) -> NoReturn:
    """Print the results as they come, and exit with their code."""
    from bridge.admin.check_result import checks_json, checks_text, exit_code  # noqa: PLC0415 - slow

    results = []
    for result in checks:
        results.append(result)
        if not as_json:
            click.echo(checks_text(result))
    if as_json:
        click.echo(json.dumps({"checks": checks_json(results)}, indent=2))
    raise click.exceptions.Exit(exit_code(results))
