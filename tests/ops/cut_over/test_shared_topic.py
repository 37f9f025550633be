"""A cut-over on a topic that other services also write to."""

import pytest
from sqlalchemy import text

from bridge.config import load_config
from bridge.ops.cut_over.command import CutOverCommand
from bridge.ops.verify.watch import VerifyWatcher
from bridge.reconcile.verification.report import FindingKind
from tests.hostile.relays import Relay
from tests.integration.purging import purge_all
from tests.ops.cut_over.outbox import Outbox
from tests.waiting import wait_until

_BOTH = "ad"
"""Aggregates in partitions 0 and 1."""


def _ids(outbox):
    """Return the ids of the table's events as the topic has them, sorted."""
    own = {event.id.encode() for event in outbox.written}
    found = (dict(record.headers() or ()).get("id") for record in outbox.consumed())
    return sorted(one.decode() for one in found if one in own)


def _unexpected(outbox):
    return outbox.bridge.end_of_call("verify", "--json").json["unexpected"]


def _before(monkeypatch, step, action):
    original = getattr(CutOverCommand, step)

    def act_first(*arguments):
        action()
        return original(*arguments)

    monkeypatch.setattr(CutOverCommand, step, act_first)


@pytest.mark.parametrize("ordering", ["auto", pytest.param("wal", marks=pytest.mark.slow)])
def test_other_services_keep_writing(deleting, monkeypatch, ordering):
    deleting.configure({"ordering": ordering})
    _assert_only_the_connector_counts(deleting, monkeypatch)


@pytest.mark.slow
@pytest.mark.parametrize("ordering", ["auto", "binlog"])
def test_on_mariadb_and_mysql(tmp_path, logged_url, kafka, app, monkeypatch, ordering):
    outbox = Outbox(tmp_path, logged_url, kafka.bootstrap_servers, app, keeps_rows=True)
    outbox.configure({"ordering": ordering})
    _assert_only_the_connector_counts(outbox, monkeypatch)


def _assert_only_the_connector_counts(outbox, monkeypatch):
    def others_write():
        outbox.another_service_publishes(_BOTH)
        outbox.another_service_publishes(_BOTH, with_id=False)

    outbox.bridge.call("init")
    events = outbox.write(_BOTH * 2)
    outbox.connector_publishes(events[:1])
    others_write()
    assert f"after `bridge init` to {outbox.topic}[1], so" in outbox.refusal()

    outbox.connector_publishes(events[1:2])
    with monkeypatch.context() as patch:  # the row is newer than the plan
        _before(patch, "check", lambda: outbox.connector_publishes(outbox.write("x")))
        assert "the connector is still running" in outbox.refusal()
    with monkeypatch.context() as patch:
        for step in ("check", "_begin", "_publish"):
            _before(patch, step, others_write)
        assert outbox.counts()["pending"] == 2
    others_write()
    assert outbox.cut_over("--json").json["result"] == "already_done"
    published = outbox.write(_BOTH)
    assert outbox.drain().code == 0
    assert outbox.bridge.verify()["foreign"] == 3 + 5 * 4
    assert _ids(outbox) == sorted(event.id for event in outbox.written)

    # An event that the connector had published, one of the relay, and one after the cursor.
    outbox.connector_publishes([events[0], published[0], *outbox.write("a")])
    assert _unexpected(outbox) == 3


def test_a_foreign_record_does_not_show_that_retention_has_spared_an_event(deleting):
    deleting.bridge.call("init")
    first, second, other = deleting.write("aad")
    deleting.connector_publishes([first])
    deleting.another_service_publishes("other")
    deleting.connector_publishes([second, other])
    deleting.expire(0, 1)
    assert "1 event from after `bridge init` has no record" in deleting.refusal()


@pytest.mark.slow
def test_watching_beside_a_running_relay_reports_only_the_connector(keeping):
    keeping.bridge.call("init")
    keeping.connector_publishes(keeping.write(_BOTH))
    keeping.counts()
    config = load_config(keeping.bridge.config, {})
    with Relay(keeping.bridge), VerifyWatcher(config, "orders", 0) as watcher:
        for _ in range(3):
            keeping.write(_BOTH)
            keeping.another_service_publishes(_BOTH)
            assert watcher.round().report.clean
        keeping.connector_publishes(keeping.write("a"))
        assert watcher.round().report.count(FindingKind.UNEXPECTED) == 1
        wait_until(lambda: len(_ids(keeping)) == len(keeping.written) + 1, 60, "all are published")
    purge_all(keeping.bridge.config)
    assert _unexpected(keeping) == 1


@pytest.mark.slow
def test_two_services_are_cut_over_on_one_topic(keeping, app):
    """Both have the same aggregates and sequence numbers."""
    with keeping.engine.begin() as db:
        db.execute(text("CREATE TABLE second (LIKE outbox INCLUDING ALL)"))
    second = keeping.bridge.but_for("app", f"{app}-b", "second")
    for key, value in (("journals.orders.table", "second"), ("topics.name", f"{app}.{{tag}}")):
        second = second.but_for(key, value, "second")
    keeping.bridge.call("init")
    second.call("init")
    mine = keeping.write(_BOTH * 2)
    theirs = [e._replace(id=e.id[:24] + "0" * 12, payload='{"b": 1}') for e in mine]
    with keeping.engine.begin() as db:
        insert = text("INSERT INTO second VALUES (:id, 'order', :aggregate, 't', :payload, :n)")
        db.execute(insert, [event._asdict() for event in theirs])
    keeping.written += theirs
    keeping.connector_publishes(mine[:2] + theirs[:2])

    assert keeping.counts()["pending"] == 2
    assert "2  events not published" in second.call("cut-over", "--yes", "--quiet-period", "0")
    for bridge in (keeping.bridge, second):
        report = bridge.verify()
        assert (report["coverage"]["compared"], report["foreign"]) == (2, 6)
        assert "journal and topics agree" in bridge.call("cursors", "reanchor", "--yes")
    keeping.bridge.call("cursors", "reanchor", "--same-history", "--yes")
    assert _ids(keeping) == sorted(event.id for event in keeping.written)
