"""``bridge relay``."""

from contextlib import ExitStack
from typing import TYPE_CHECKING

import click

from bridge.cli.lifecycle import log_start, logged_end
from bridge.cli.options import journal_option
from bridge.cli.state import State, pass_state
from bridge.cli.stopping import StopRequest

if TYPE_CHECKING:
    from bridge.config import Config

__all__ = ["relay"]

# ruff: noqa: PLC0415 - the imports inside functions are slow, and help does without them


@click.command()
@journal_option
@click.option(
    "--until-caught-up",
    is_flag=True,
    help="Exit with code 0 once everything committed when the relay started is published.",
)
@pass_state
def relay(state: State, journal: str | None, until_caught_up: bool) -> None:
    """Publish a journal's events until stopped by SIGTERM or SIGINT."""
    stop = StopRequest()
    stop.listen()
    with logged_end():
        name = state.journal(journal)
        if until_caught_up:
            _catch_up(state.config, name, stop)
        else:
            _serve(state, name, stop)


def _catch_up(config: "Config", journal: str, stop: StopRequest) -> None:
    from bridge.kafka.from_config import kafka_topics
    from bridge.relay.assemble import assemble_relay
    from bridge.relay.process import tune_collector

    _log_start(config, journal, None)
    instance = assemble_relay(config, journal, until_caught_up=True)
    stop.pass_to(instance.stop)
    tune_collector()
    instance.run()
    kafka_topics(config).await_visible(instance.topics)


def _serve(state: State, journal: str, stop: StopRequest) -> None:
    from bridge.relay.assemble import assemble_relay
    from bridge.relay.process import tune_collector
    from bridge.relay.runtime import ThreadRuntime
    from bridge.relay.supervisor import RelaySupervisor

    service, observer = state.config.service, None
    _log_start(state.config, journal, service.port)
    supervisor = RelaySupervisor(
        state.config, journal, lambda: State(state.config_path).config, ThreadRuntime()
    )
    stop.pass_to(supervisor.stop)
    with ExitStack() as stack:
        if service.port is not None:
            from bridge.service.relay_monitor import RelayMonitor
            from bridge.service.server import serving

            monitor = RelayMonitor(supervisor)
            observer = monitor.activity
            stack.enter_context(serving(monitor, service.host, service.port))
            stack.enter_context(monitor.checking())
        tune_collector()
        supervisor.run(
            lambda config, owner: assemble_relay(
                config, journal, until_caught_up=False, owner=owner, observer=observer
            )
        )


def _log_start(config: "Config", journal: str, port: int | None) -> None:
    settings = config.journals[journal]
    log_start("relay", port, layout=settings.layout, shards=config.relay.shards)
