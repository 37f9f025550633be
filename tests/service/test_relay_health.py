"""Which state a relay process is in."""

import pytest

from bridge.errors import FencedError, OperatorError, SetupError, UnavailableError
from bridge.relay.shard.observer import InstanceReport, ShardReport
from bridge.service.relay_monitor import RelayFacts, relay_health

_DOWN, _BROKEN, _UNFIT = UnavailableError("down"), OperatorError("broken"), SetupError("unfit")
_DENIED = UnavailableError("denied", code="kafka-acl")
_FENCED = FencedError("fenced")
_NO_SHARD = InstanceReport()
_STARTING = InstanceReport({0: ShardReport()})
_CLAIMED = InstanceReport({0: ShardReport(claimed=True)})
_WORKING = InstanceReport({0: ShardReport(claimed=True, proven=True)})


def _one_fails(error):
    return InstanceReport({**_WORKING.shards, 1: ShardReport(error=error)})


@pytest.mark.parametrize(
    ("facts", "state", "error"),
    [
        (RelayFacts(), "starting", None),
        (RelayFacts(_NO_SHARD), "starting", None),
        (RelayFacts(_STARTING), "starting", None),
        (RelayFacts(_CLAIMED), "leading", None),
        (RelayFacts(_NO_SHARD, waiting_in_group=True), "standby", None),
        (RelayFacts(_STARTING, waiting_in_group=True), "standby", None),
        (RelayFacts(paused=True, unreachable=_DOWN), "paused", None),
        (RelayFacts(paused=True, held=_BROKEN), "needs_operator", _BROKEN),
        (RelayFacts(_STARTING, rejoining=True), "paused", None),
        (RelayFacts(_CLAIMED, rejoining=True), "leading", None),
        (RelayFacts(_WORKING, stopping=True), "stopping", None),
        (RelayFacts(InstanceReport(error=_DOWN)), "unavailable", _DOWN),
        (RelayFacts(_one_fails(_DOWN)), "unavailable", _DOWN),
        (RelayFacts(_one_fails(_FENCED)), "unavailable", _FENCED),
        (RelayFacts(_one_fails(_DENIED)), "needs_operator", _DENIED),
        (RelayFacts(_one_fails(_BROKEN), unreachable=_DOWN), "needs_operator", _BROKEN),
        (RelayFacts(_WORKING, unreachable=_DOWN), "unavailable", _DOWN),
        (RelayFacts(_WORKING, unfit=_UNFIT), "leading", None),
        (RelayFacts(_NO_SHARD, unfit=_UNFIT, waiting_in_group=True), "needs_operator", _UNFIT),
        (RelayFacts(held=_BROKEN, waiting_in_group=True), "needs_operator", _BROKEN),
        (RelayFacts(_CLAIMED, held=_BROKEN), "needs_operator", _BROKEN),
        (RelayFacts(_STARTING, held=_BROKEN, waiting_in_group=True), "needs_operator", _BROKEN),
        (RelayFacts(_WORKING, held=_BROKEN), "leading", None),
        (RelayFacts(_NO_SHARD, held=_BROKEN, waiting_in_group=True), "standby", None),
    ],
)
def test_state(facts, state, error):
    health = relay_health(facts)
    assert (health.state, health.error) == (state, error)
    assert health.ready is (state in ("leading", "standby", "paused"))
