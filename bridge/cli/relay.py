"""``bridge relay``."""

from contextlib import ExitStack
from typing import TYPE_CHECKING

import click

from bridge.cli.lifecycle_log import log_start, logged_end
from bridge.cli.options import journal_option
from bridge.cli.signals import StopRequest
from bridge.cli.state import CliState, pass_state
from bridge.errors import BridgeError

if TYPE_CHECKING:
    from bridge.config import Config
    from bridge.journals.ports.risks import Risk

__all__ = ["relay"]

# ruff: noqa: PLC0415 - the imports inside functions are slow, and help does without them

_NAMED_TOPICS = 20


@click.command()
@journal_option
@click.option(
    "--until-caught-up",
    is_flag=True,
    help="Exit once everything committed when the relay started is published; with code 6 if a "
    "report of a loss is open.",
)
@pass_state
def relay(state: CliState, journal: str | None, until_caught_up: bool) -> None:
    """Publish a journal's events until SIGTERM or SIGINT."""
    from bridge.relay.hints import complete_hint
    from bridge.relay.process.memory_tuning import tune_relay

    stop = StopRequest()
    stop.listen()
    tune_relay()
    with logged_end():
        name = state.journal(journal)
        try:
            if until_caught_up:
                _catch_up(state.config, name, stop)
            else:
                _serve(state, name, stop)
        except BridgeError as error:
            complete_hint(error, state.config, name)
            raise


def _catch_up(config: Config, journal: str, stop: StopRequest) -> None:
    from bridge.admin.context import JournalContext
    from bridge.admin.losses import known_losses, require_no_losses
    from bridge.kafka.factory import kafka_topics
    from bridge.logs import get_logger
    from bridge.relay.factory import assemble_relay
    from bridge.relay.process.gate import PauseGate
    from bridge.relay.process.memory_tuning import collecting_garbage, tune_gc

    _log_start(config, journal, None)
    gate = PauseGate(lambda: config, journal)
    instance = assemble_relay(config, journal, until_caught_up=True, gate=gate, proof=_proof)
    stop.on_stop(instance.stop)
    tune_gc()
    with gate.pauses.running(), collecting_garbage():
        instance.run()
    kafka_topics(config).await_visible(instance.topics)
    topics = instance.topics[:_NAMED_TOPICS]
    get_logger("bridge.cli").info("published", events=instance.rows, topics=topics)
    if not stop.received:
        context = JournalContext(config, journal)
        require_no_losses(journal, known_losses(context, context.ledger()))


def _serve(state: CliState, journal: str, stop: StopRequest) -> None:
    from bridge.relay.factory import assemble_relay
    from bridge.relay.process.gate import RelayGate
    from bridge.relay.process.memory_tuning import collecting_garbage, tune_gc
    from bridge.relay.process.supervisor import RelaySupervisor
    from bridge.relay.shard.runtime import ThreadRuntime

    service, observer = state.config.service, None
    _log_start(state.config, journal, service.port)
    supervisor = RelaySupervisor(
        state.config,
        journal,
        lambda: CliState(state.config_path, state.host).config,
        ThreadRuntime(),
    )
    stop.on_stop(supervisor.stop)
    with ExitStack() as stack:
        if service.port is not None:
            from bridge.service.relay_monitor import RelayMonitor
            from bridge.service.server import serving

            monitor = RelayMonitor(supervisor)
            observer = monitor.activity
            stack.enter_context(serving(monitor, service.host, service.port))
            stack.enter_context(monitor.checking())
        reanchor = None
        if state.config.relay.on_database_change == "reanchor":
            from bridge.ops.reanchor.automatic import AutomaticReanchoring

            reanchor = AutomaticReanchoring(journal)
        gate = RelayGate(lambda: supervisor.config, journal, supervisor.wake)
        stack.enter_context(gate.pauses.running())
        tune_gc()
        stack.enter_context(collecting_garbage())
        supervisor.run(
            lambda config, owner: assemble_relay(
                config,
                journal,
                until_caught_up=False,
                owner=owner,
                observer=observer,
                gate=gate,
                proof=_proof,
            ),
            gate,
            reanchor,
        )


def _proof(config: Config, journal: str) -> list[Risk]:
    """Only a first start after a poller loads the code that compares."""
    if not config.journals[journal].replaces_poller:
        return []
    from bridge.adopt.configured import record_risks

    return record_risks(config, journal)


def _log_start(config: Config, journal: str, port: int | None) -> None:
    settings = config.journals[journal]
    log_start("relay", port, layout=settings.layout, shards=config.relay.shards)
