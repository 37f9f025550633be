"""Decides the state of a relay process from its own report and from the independent checks."""

from collections.abc import Sequence
from dataclasses import dataclass

from bridge.errors import BridgeError
from bridge.relay.shard.observer import InstanceReport
from bridge.service.health import Health, ProcessState

__all__ = ["RELAY_STATES", "RelayFacts", "relay_health"]

RELAY_STATES: Sequence[ProcessState] = (
    "starting",
    "leading",
    "standby",
    "paused",
    "unavailable",
    "needs_operator",
    "stopping",
)


@dataclass(frozen=True, slots=True)
class RelayFacts:
    """Everything that readiness depends on.

    Attributes:
        report: None between two instances.
        held: the fatal error of an earlier instance, until a later one has been ready.
        unreachable: why the check of the journal or of the group fails.
        unfit: why the journal could not be relayed with this process's configuration.
        waiting_in_group: the coordinator lists this relay without shards, and the journal responds.
        paused: it waits for the end of a pause; `held` then says why it could not go on.
        rejoining: it was ready in a pause, and has not reached another state since.
    """

    report: InstanceReport | None = None
    stopping: bool = False
    held: BridgeError | None = None
    unreachable: BridgeError | None = None
    unfit: BridgeError | None = None
    waiting_in_group: bool = False
    paused: bool = False
    rejoining: bool = False


def relay_health(facts: RelayFacts) -> Health:
    """Return the state. The relay's own error takes precedence, because it is more specific."""
    if facts.stopping:
        return Health("stopping")
    if facts.paused:
        return Health("paused") if facts.held is None else Health.failing(facts.held)
    report = facts.report or InstanceReport()
    shards = report.shards.values()
    # Keep a held error during the next attempt, or alerts would reset at each one.
    recovered = any(shard.proven for shard in shards) or (facts.waiting_in_group and not shards)
    leading = any(shard.claimed for shard in shards)
    errors = (
        *(shard.error for shard in shards),
        report.error,
        None if recovered and facts.report else facts.held,
        facts.unreachable,
        # A standby has not read the journal yet. If it were ready despite a wrong table, a rolling
        # upgrade would replace the last working relay.
        None if leading else facts.unfit,
    )
    if error := next((error for error in errors if error is not None), None):
        return Health.failing(error)
    if leading:
        return Health("leading")
    if facts.waiting_in_group:
        return Health("standby")
    return Health("paused" if facts.rejoining else "starting")
