"""When a relay replaces its clients because of a broker that is cut off."""

import threading
from types import SimpleNamespace

import pytest

from bridge.errors import OperatorError, UnavailableError
from bridge.kafka.admin.cut_off_brokers import ClusterView
from bridge.kafka.client import deadline
from bridge.kafka.client.deadline import Deadline
from bridge.relay.process import cut_off_watch, supervisor
from bridge.relay.process.cut_off_watch import CutOffWatch
from bridge.relay.process.instance import Trouble
from bridge.relay.shard.observer import InstanceReport
from bridge.relay.shard.runtime import ThreadRuntime
from tests.relay.process.test_supervisor import _config
from tests.waiting import wait_until

_SOUND = frozenset({"a:1", "b:1"})
_SPLIT = ClusterView(_SOUND, frozenset({"x:1"}))
_WHOLE = ClusterView(_SOUND | _SPLIT.cut_off, frozenset())


def _restarts(trouble, views, avoided=frozenset()):
    """Return the views that cause a restart, and the pauses until then."""
    restarts, views = [], list(views)
    survey = SimpleNamespace(view=lambda: views.pop(0))
    watch = CutOffWatch(survey, avoided, lambda: trouble, restarts.append)
    pauses = [watch.look() for _ in range(len(views) + 1)]
    return restarts, pauses


def test_a_working_relay_queries_no_broker():
    watch = CutOffWatch(None, frozenset(), lambda: Trouble.NONE, pytest.fail)
    for _ in range(5):
        watch.look()


@pytest.mark.parametrize(
    ("trouble", "views", "avoided", "restarts"),
    [
        pytest.param(Trouble.SLOW, [_SPLIT] * 4, _WHOLE, [_SPLIT], id="cut off"),
        pytest.param(Trouble.FAILED, [_WHOLE, None] * 2, _WHOLE, [], id="another outage"),
        pytest.param(Trouble.FAILED, [_SPLIT, _WHOLE] * 2, _WHOLE, [], id="brokers shut down"),
        pytest.param(Trouble.SLOW, [_SPLIT] * 4, _SPLIT, [], id="a long start"),
        pytest.param(Trouble.FAILED, [_SPLIT] * 2, _SPLIT, [_SPLIT], id="cut off again"),
        pytest.param(Trouble.FAILED, [_WHOLE] * 2, _SPLIT, [_WHOLE], id="nothing left to avoid"),
    ],
)
def test_reasons_to_restart(trouble, views, avoided, restarts):
    assert _restarts(trouble, views, avoided.cut_off)[0] == restarts


def test_the_pauses_leave_most_of_30_s_for_the_restart():
    restarts, pauses = _restarts(Trouble.SLOW, [_WHOLE, _SPLIT, _SPLIT])
    assert (restarts, sum(pauses[1:-1]) <= 5) == ([_SPLIT], True)


def test_the_next_instances_start_from_the_sound_brokers_and_outlast_an_outage(monkeypatch):
    survey = SimpleNamespace(learn_brokers=lambda: None, view=lambda: _SPLIT)
    monkeypatch.setattr(supervisor, "BrokerSurvey", lambda *_: survey)
    monkeypatch.setattr(cut_off_watch, "_PERIOD_S", 0.001)
    monkeypatch.setattr(deadline, "STOP_GRACE_S", 0)
    reconnected, stopped, servers = threading.Event(), threading.Event(), []
    pauses = SimpleNamespace(pause=None, reconnect=reconnected.set)
    gate = SimpleNamespace(reset=lambda _: None, pauses=pauses, refusal=None, stands_by=False)
    waiting = Deadline(3_600)
    errors = [OperatorError("broken"), UnavailableError("down", code="kafka-unavailable")]

    def run():
        if len(servers) == 1:
            wait_until(lambda: stopped.is_set() and waiting.expired, 60, "the end of its waits")
            return
        assert (waiting.expired, reconnected.is_set()) == (False, True)
        raise errors.pop()

    def create(config, _owner):
        servers.append(config.kafka.bootstrap_servers)
        report = InstanceReport()
        return SimpleNamespace(run=run, stop=stopped.set, report=report, trouble=Trouble.SLOW)

    config = _config("exit", "x:1")
    with pytest.raises(OperatorError):
        supervisor.RelaySupervisor(config, "orders", lambda: config, ThreadRuntime()).run(
            create, gate
        )
    assert servers == ["x:1", "a:1,b:1", "a:1,b:1"]
