"""A standby is ready, and in its group, only if it could take over."""

from contextlib import ExitStack
from types import SimpleNamespace

import pytest
from confluent_kafka import Producer

from bridge.errors import UnavailableError
from bridge.relay.process.takeover_check import confirmed_mismatch
from tests.integration.stage import rows
from tests.service.port import served


def test_relays_that_could_not_take_over_stay_unready_and_out_of_the_group(make_stage, postgres):
    stage = make_stage({"shards": 2}, partitions=2)
    changes = {
        "routing-changed": ("topics.name", "{app}.v2.{tag}"),
        "format-changed": ("records", {"format": "json"}),
        "shards-mismatch": ("relay.shards", 1),
        "ordering-changed": ("journals.orders.ordering", "gaps"),
        "database-changed": ("journals.orders.url", postgres.create_database()),
    }
    wrong = {code: stage.bridge.but_for(*change, code) for code, change in changes.items()}
    wrong["database-changed"].call("init")
    stage.append(rows("a", 2) + rows("b", 2))
    with served(stage.bridge, "old") as old, ExitStack() as stack:
        old.wait_for_metric("bridge_leader", 2)
        stage.wait_for(stage.stored())
        for code, bridge in wrong.items():
            new = stack.enter_context(served(bridge, f"new-{code}"))
            assert new.wait_for_state("needs_operator", code).status == 503
            assert not any(line["ready"] for line in new.lines("state_changed"))
            assert not new.lines("stands_by") + new.lines("leads")
            assert new.process.terminate() == 0
        assert not old.lines("gave_up") + old.lines("failed")
    stage.judge()


def test_a_standby_leaves_when_its_database_stops_matching(make_stage, postgres, tmp_path):
    stage, url_file = make_stage(), tmp_path / "url"
    other = postgres.create_database()
    stage.bridge.but_for("journals.orders.url", other, "other").call("init")
    url_file.write_text(stage.url)
    journal = {"url_file": str(url_file), "layout": "bridge"}
    with served(stage.bridge, "leader") as leader:
        leader.wait_for_state("leading")
        with served(stage.bridge.but_for("journals.orders", journal, "own"), "standby") as standby:
            standby.wait_for_state("standby")
            url_file.write_text(other)
            standby.wait_for_state("needs_operator", "database-changed")
            leader.wait(lambda: len(leader.status()["relays"]) == 1, "the standby has left")
            standby.wait(lambda: len(standby.lines("holding")) >= 8, "further checks")
            assert standby.metric("process_open_fds") < 200, "a check must close its clients"
            url_file.write_text(stage.url)
            standby.wait_for_state("standby")


def test_a_standby_is_not_ready_beside_cursors_of_a_newer_version(make_stage):
    stage = make_stage()
    with served(stage.bridge, "leader") as leader:
        leader.wait_for_state("leading")
        with served(stage.bridge, "standby") as standby:
            standby.wait_for_state("standby")
            leader.process.pause()  # it stays in the group, and stands for the newer relay
            producer = Producer({"bootstrap.servers": stage.servers})
            producer.produce(f"{stage.app}--orders--cursors", b"\xc3\x01a schema to come", b"0", 0)
            assert producer.flush(30) == 0
            assert standby.wait_for_state("needs_operator", "state-unreadable").status == 503
        with served(stage.bridge, "rolled-back") as started:
            started.wait_for_state("needs_operator", "state-unreadable")
            assert not any(line["ready"] for line in started.lines("state_changed"))


def _mismatch(read, stored):
    """Compare cursors with these witnesses, read in turn, with a database that has `stored`."""
    cursors = (SimpleNamespace(journal="orders", identity=witness) for witness in read)
    health = SimpleNamespace(identity_problem=lambda one: None if one == stored else "restored")
    return confirmed_mismatch(health, next(cursors), lambda: next(cursors))


def test_a_witness_that_is_replaced_after_each_of_several_reads_is_no_restore():
    assert _mismatch("abc", stored="c") is None


def test_a_mismatch_counts_once_the_cursor_has_stayed_the_same():
    assert _mismatch("abb", stored="x") == "restored"


def test_a_cursor_that_never_stays_the_same_proves_nothing():
    with pytest.raises(UnavailableError, match="cannot be compared"):
        _mismatch("abcdefgh", stored="x")
