"""Nothing is published to a compacted topic on an unknown order, unless the operator says so."""

import json

import pytest

from tests.compaction.states import States
from tests.integration.poller import url_of

_TRIGGER = {"ordering": "auto", "install": "outbox"}


def _last_states(states):
    return {r.key.decode(): r.value and json.loads(r.value)["n"] for r in states.records()}


def _doubtful_keys(states):
    file = states.bridge.config.with_name("report.jsonl")
    states.bridge.call("cursors", "reanchor", "--dry-run", "--report", str(file))
    lines = map(json.loads, file.read_text().splitlines())
    return {line["persistence_id"] for line in lines if line["kind"] == "unknown_order"}


def _write_at(states, key, n, second):
    states.sql(
        "INSERT INTO outbox VALUES (:id, 'order', :key, 'Changed', :payload, :at)",
        id=states.new_id(),
        key=key,
        payload=json.dumps({"n": n}),
        at=f"2026-01-01 12:00:{second:02}",
    )


def test_a_time_that_precedes_the_commit_brings_back_no_older_state(states):
    states.start(timed=True)
    # The transaction of state 2 began before that of state 1.
    for key, n, second in (("close", 1, 1), ("close", 2, 0), ("apart", 3, 0), ("apart", 4, 30)):
        _write_at(states, key, n, second)
    states.drain()
    states.compact()
    states.lose_slot()
    with pytest.raises(AssertionError, match=r"1 row has no record[\s\S]*--if-unknown skip"):
        states.reanchor()
    assert _doubtful_keys(states) == {"close"}
    assert states.reanchor("--if-unknown", "skip") == []


@pytest.mark.sampled
@pytest.mark.parametrize("decision", ["skip", "publish"])
@pytest.mark.parametrize(
    ("product", "journal"),
    [("postgresql", {}), ("postgresql", _TRIGGER), ("mariadb", {})],
    ids=["wal", "trigger", "binlog"],
)
@pytest.mark.slow_cases("wal-skip", "trigger-publish")
def test_a_first_backfill_asks_about_its_doubtful_keys(
    request, tmp_path, kafka, app, product, journal, decision
):
    states = States(tmp_path, url_of(request, product), kafka.bootstrap_servers, app)
    states.change(twice=[1, 2], once=[1])
    states.start(**journal)
    states.change(new=[1, 2])
    for command in (("check", "--connect"), ("relay", "--until-caught-up")):
        ended = states.bridge.end_of_call(*command)
        said = " ".join(f"{ended.out}{ended.err}".split())
        assert ended.code != 0
        assert "1 key of compacted topics, such as 'twice'" in said
    assert (states.records(), _doubtful_keys(states)) == ([], {"twice"})

    states.bridge.call("cursors", "reanchor", "--yes", "--if-unknown", decision)
    states.drain()
    last = _last_states(states)
    assert (last.pop("twice", None) is None) is (decision == "skip")
    assert last == {"once": 1, "new": 2}
    losses = states.bridge.end_of_call("status", "--json").out
    assert ('"reanchor"' in losses) is (decision == "skip")


@pytest.mark.slow
@pytest.mark.parametrize("evidence", ["rising id", "distant times"])
def test_a_backfill_in_a_known_order_needs_no_decision(states, evidence):
    if evidence == "rising id":
        states.change(a=[1, 2])
        states.start(rising=True)
    else:
        states.start(timed=True)
        _write_at(states, "a", 2, 30)
        _write_at(states, "a", 1, 0)
        states.bridge.call("uninstall", "--drop-events")
        states.bridge.call("init")
    states.drain()
    assert _last_states(states) == {"a": 2}
