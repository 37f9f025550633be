"""``relay.on_database_change: reanchor`` with real relays."""

import psycopg
import pytest
from psycopg import sql

from bridge.admin.cursor_reset import CursorReset
from bridge.config import load_config
from bridge.errors import OperatorError, UnavailableError
from bridge.ops.reanchor.automatic import AutomaticReanchoring
from bridge.records.lost_events import MAX_LISTED, LostEvent, LostEvents
from tests.hostile.targets import BRIDGE
from tests.integration.stage import rows
from tests.service.port import served
from tests.waiting import wait_until

_RELAY = {"on_database_change": "reanchor", "session_timeout_ms": 2_000}
_LOST = [{"persistence_id": "a", "sequence_nr": number} for number in (3, 4)]


def _name(url):
    return psycopg.conninfo.conninfo_to_dict(url)["dbname"]


def _administer(postgres, statement, *names):
    """Run a statement that needs these databases to have no session."""
    sessions = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = ANY(%s)"
    with psycopg.connect(postgres.url(), autocommit=True) as admin:
        wait_until(lambda: not admin.execute(sessions, [list(names)]).fetchall(), 30, "no session")
        admin.execute(sql.SQL(statement).format(*map(sql.Identifier, names)))


def _replace(postgres, stage, copy):
    _administer(postgres, "DROP DATABASE {}", _name(stage.url))
    _administer(postgres, "ALTER DATABASE {} RENAME TO {}", _name(copy), _name(stage.url))


@pytest.fixture
def shards():
    return 1


@pytest.fixture
def diverged(make_stage, postgres, shards):
    """A published journal, and the URL of a copy that lacks a/3 and a/4 and has b/1."""
    stage = make_stage(_RELAY | {"shards": shards}, partitions=shards)
    stage.append(rows("a", 2))
    stage.bridge.call("relay", "--until-caught-up")
    copy = postgres.url(f"{_name(stage.url)}_copy")
    _administer(postgres, "CREATE DATABASE {} TEMPLATE {}", _name(copy), _name(stage.url))
    for number in (3, 4):  # each run renews the witness
        stage.append(rows("a", 1, start=number))
        stage.bridge.call("relay", "--until-caught-up")
    with psycopg.connect(copy) as connection:
        BRIDGE.append(connection, rows("b", 1))
    yield stage, copy
    _administer(postgres, "DROP DATABASE IF EXISTS {}", _name(copy))


def _lost_events(bridge):
    return bridge.end_of_call("status", "--json").json["journals"][0]["lost_events"]


@pytest.mark.parametrize("shards", [1, pytest.param(2, marks=pytest.mark.slow)])
def test_one_relay_reanchors_reports_the_loss_and_all_go_on(diverged, postgres, shards):
    stage, copy = diverged
    relay = {"on_database_change": "reanchor", "session_timeout_ms": 30_000, "shards": shards}
    bridge = stage.bridge.but_for("relay", relay, "exiting")
    state_of_second = "standby" if shards == 1 else "leading"
    with served(bridge, "first") as first:
        first.wait_for_state("leading")
        with served(bridge, "second") as second:
            second.wait_for_state(state_of_second)
            both = (first, second)
            for one in both:
                one.process.pause()
            _replace(postgres, stage, copy)
            for one in both:
                one.process.resume()
            for one in both:
                one.wait_for_metric("bridge_lost_events", 2)
            stage.append(rows("b", 1, start=2))
            stage.wait_for(stage.stored())
            states = {"leading", state_of_second}
            first.wait(lambda: {one.status()["state"] for one in both} == states, "both go on")
            (logged,) = first.lines("events_lost") + second.lines("events_lost")
            assert (logged["count"], logged["events"]) == (2, _LOST)
            assert len(first.lines("reanchoring") + second.lines("reanchoring")) == 1
            assert [one.process.terminate() for one in both] == [0, 0]
    assert _lost_events(bridge)["events"] == _LOST
    assert "'a'/3, 'a'/4" in bridge.call("status")
    with served(bridge, "restarted") as restarted:
        restarted.wait_for_metric("bridge_lost_events", 2)
    stage.judge_payloads(late=0)


@pytest.mark.slow
def test_a_standby_whose_url_names_an_old_copy_never_reanchors(diverged):
    stage, copy = diverged
    bridge = stage.bridge.but_for("journals.orders.url", copy, "copy")
    with served(stage.bridge, "leader") as leader:
        leader.wait_for_state("leading")
        with served(bridge, "wrong") as wrong:
            wrong.wait_for_state("needs_operator", "database-changed")
            assert leader.process.terminate() == 0
            tries = len(wrong.lines("holding"))
            wrong.wait(lambda: len(wrong.lines("holding")) >= tries + 2, "it has tried alone")
            assert not wrong.lines("reanchoring") + wrong.lines("leads")
    stage.judge()


@pytest.mark.parametrize(
    "events", [pytest.param(0, marks=pytest.mark.slow), 2], ids=["empty", "unrelated"]
)
def test_a_lone_relay_does_not_reanchor_onto_another_database(make_stage, postgres, events):
    stage = make_stage(_RELAY)
    stage.append(rows("a", 2))
    stage.bridge.call("relay", "--until-caught-up")
    other = postgres.create_database()
    wrong = stage.bridge.but_for("journals.orders.url", other, "other")
    wrong.call("init")
    with psycopg.connect(other) as connection:
        BRIDGE.append(connection, rows("a", events))  # the same ids and numbers
    with served(wrong, "wrong") as relay:
        relay.wait_for_state("needs_operator", "empty or unrelated")
        relay.wait(lambda: len(relay.lines("holding")) >= 2, "it has tried again")
        assert len(relay.lines("reanchoring")) == 1
    assert _lost_events(stage.bridge) is None
    stage.bridge.call("relay", "--until-caught-up")
    stage.judge()


def _fail_to_publish(*_):
    raise UnavailableError("the brokers have gone")


@pytest.mark.slow
def test_a_relay_finishes_a_relays_interrupted_reanchoring_but_not_an_operators(
    diverged, postgres, monkeypatch
):
    stage, copy = diverged
    _replace(postgres, stage, copy)
    bridge, config = stage.bridge, load_config(stage.bridge.config, {})
    with monkeypatch.context() as patched:
        patched.setattr(CursorReset, "_publish", _fail_to_publish)
        with pytest.raises(UnavailableError):
            AutomaticReanchoring("orders")(config, OperatorError("", code="database-changed"))
    with served(bridge, "relay") as relay:
        relay.wait_for_state("leading")
        assert relay.process.terminate() == 0
    assert _lost_events(bridge)["events"] == _LOST
    stage.judge_payloads(late=0)

    monkeypatch.setattr(CursorReset, "_publish", _fail_to_publish)
    assert bridge.end_of_call("cursors", "reanchor", "--yes").code == 4
    with pytest.raises(OperatorError, match="unfinished"):
        AutomaticReanchoring("orders")(
            config, OperatorError("unfinished", code="change-unfinished")
        )


@pytest.mark.parametrize(("length", "listed"), [(5, MAX_LISTED), (50_000, 3)])
def test_the_list_of_lost_events_is_bounded_and_the_count_is_not(length, listed):
    lost = LostEvents.of((LostEvent("x" * length, number) for number in range(1_500)), 7)
    assert (lost.count, len(lost.events)) == (1_500, listed)
    assert LostEvents.from_notes(lost.notes()) == lost
