"""The command group: global options and the explicit list of commands."""

from collections.abc import Mapping, Sequence
from itertools import chain
from pathlib import Path
from typing import Final

import click
from click.core import ParameterSource

from bridge import __version__
from bridge.cli.acknowledge import acknowledge
from bridge.cli.acls import acls
from bridge.cli.check import check
from bridge.cli.config import config
from bridge.cli.cursors import cursors
from bridge.cli.cut_over import cut_over
from bridge.cli.demo import demo
from bridge.cli.discover import discover
from bridge.cli.dlq import dlq
from bridge.cli.importing import import_
from bridge.cli.install import init, uninstall
from bridge.cli.pause import pause, resume
from bridge.cli.project import project
from bridge.cli.projection import projection
from bridge.cli.projection_dlq import projection_dlq
from bridge.cli.relay import relay
from bridge.cli.replay import replay
from bridge.cli.schema import schema
from bridge.cli.state import CliState
from bridge.cli.status import status
from bridge.cli.tail import tail
from bridge.cli.topics import topics
from bridge.cli.verify import verify

__all__ = ["bridge"]


@click.command()
def version() -> None:
    """Print the version."""
    click.echo(__version__)


_COMMANDS_BY_TASK: Final[Mapping[str, Sequence[click.Command]]] = {
    "Start here": (discover, init, relay),
    "Set up": (demo, check, config, acls, topics, schema, uninstall),
    "Replace a poller or Debezium": (import_, cut_over),
    "Inspect": (status, verify, tail, version),
    "Operate and repair": (pause, resume, dlq, cursors, replay, acknowledge),
    "Projections": (project, projection),
}


class _GroupByTask(click.Group):
    """Lists its commands under the task that they serve."""

    def format_commands(self, _context: click.Context, formatter: click.HelpFormatter) -> None:
        width = max(map(len, self.commands))
        for task, commands in _COMMANDS_BY_TASK.items():
            rows = [
                (f"{command.name:<{width}}", command.get_short_help_str(formatter.width))
                for command in commands
            ]
            with formatter.section(task):
                formatter.write_dl(rows)


_CONFIG_FILE: Final = click.Path(dir_okay=False, path_type=Path)
_LOG_LEVEL: Final = click.Choice(["debug", "info", "warning", "error"], case_sensitive=False)


@click.group(cls=_GroupByTask, context_settings={"help_option_names": ["-h", "--help"]})
@click.option(
    "-c",
    "--config",
    "config_path",
    envvar="BRIDGE_CONFIG",
    type=_CONFIG_FILE,
    help="Configuration file (or BRIDGE_CONFIG). Default: bridge.yaml or bridge.yml.",
)
@click.option(
    "--log-level",
    envvar="BRIDGE_LOG_LEVEL",
    type=_LOG_LEVEL,
    default="info",
    show_default=True,
    help="Minimum log level (or BRIDGE_LOG_LEVEL); debug also shows tracebacks.",
)
@click.version_option(__version__, "--version", message="%(version)s")
@click.pass_context
def bridge(context: click.Context, config_path: Path | None, log_level: str) -> None:
    """Relay events from journals to Kafka topics, exactly once and in commit order."""
    context.obj = CliState(config_path, host=context.obj)
    is_given = context.get_parameter_source("log_level") is not ParameterSource.DEFAULT
    _set_log_level(context.obj, log_level, is_given=is_given)


def _set_log_level(state: CliState, level: str, *, is_given: bool = True) -> None:
    from bridge.logs import output  # noqa: PLC0415 - slow; help does without it

    if state.host is None:
        output.configure_logging(level)
    else:
        output.extend_logging(level, overrides_level=is_given)


def _override_config(context: click.Context, _option: click.Parameter, path: Path | None) -> None:
    if path is not None:
        context.find_root().obj.config_path = path


def _override_log_level(
    context: click.Context, _option: click.Parameter, level: str | None
) -> None:
    if level is not None:
        _set_log_level(context.find_root().obj, level)


def _accept_global_options(command: click.Command) -> None:
    """Accept ``-c`` and ``--log-level`` after `command` and its subcommands too."""
    command.params += [
        click.Option(
            ["-c", "--config"],
            type=_CONFIG_FILE,
            expose_value=False,
            callback=_override_config,
            help="Configuration file.",
        ),
        click.Option(
            ["--log-level"],
            type=_LOG_LEVEL,
            expose_value=False,
            callback=_override_log_level,
            help="Minimum log level.",
        ),
    ]
    if isinstance(command, click.Group):
        for subcommand in command.commands.values():
            _accept_global_options(subcommand)


projection.add_command(projection_dlq)
for _command in chain.from_iterable(_COMMANDS_BY_TASK.values()):
    _accept_global_options(_command)
    bridge.add_command(_command)
