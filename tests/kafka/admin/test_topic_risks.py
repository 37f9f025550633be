"""The settings with which a topic can lose acknowledged records."""

from dataclasses import replace

import pytest

from bridge.errors import UnavailableError
from bridge.kafka.admin.topic_requirements import RiskLog, topic_risks
from tests.records.rows import facts

_SOUND = replace(facts("shop.red"), replicas=3, min_in_sync=2)


@pytest.mark.parametrize(
    ("changed", "brokers", "hints"),
    [
        ({}, 3, []),
        ({"unclean_elections": True}, 3, ["set unclean.leader.election.enable=false"]),
        ({"min_in_sync": 1}, 3, ["set min.insync.replicas=2"]),
        ({"min_in_sync": 1, "replicas": 2}, 4, ["add a third replica"]),
        ({"min_in_sync": None}, 3, []),
        ({"min_in_sync": 1, "replicas": 1}, 3, ["add replicas"]),
        ({"min_in_sync": 1, "replicas": 1}, 1, []),
        ({"min_in_sync": 1, "unclean_elections": True}, 3, ["set unclean", "set min.insync"]),
    ],
)
def test_each_risk_has_its_hint(changed, brokers, hints):
    found = topic_risks(replace(_SOUND, **changed), lambda: brokers)
    assert all(risk.hint.startswith(hint) for risk, hint in zip(found, hints, strict=True))


def test_every_limit_on_the_only_copies_is_a_risk():
    topic = replace(_SOUND, retention_ms=0, retention_bytes=10**9, cleanup_policy="compact,delete")
    assert list(topic_risks(topic, lambda: 3)) == []
    fixes = [risk.hint.split()[1] for risk in topic_risks(topic, lambda: 3, only_copies=True)]
    assert fixes == ["retention.ms=-1", "retention.bytes=-1", "cleanup.policy=delete"]


def test_a_risk_is_logged_once_and_an_outage_only_delays_it(caplog):
    counts = [3, UnavailableError("down")]

    def count_brokers():
        if isinstance(count := counts.pop(), Exception):
            raise count
        return count

    log, topic = RiskLog(count_brokers, None), replace(_SOUND, replicas=1, unclean_elections=True)
    for _ in range(3):
        log.note(topic)
    unclean, single = caplog.messages
    assert ("unclean" in unclean, "a single replica" in single) == (True, True)
