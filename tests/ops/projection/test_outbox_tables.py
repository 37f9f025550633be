"""A read model is built from an outbox table. The writers' own notes say what it must hold."""

import asyncio
import json
import sys
from collections import defaultdict
from dataclasses import replace
from types import ModuleType

import pytest

from bridge.config import load_config
from bridge.ops.projection.journal_cut import JournalCut
from bridge.projections import MemoryStore, Projection, SqlStore
from tests.hostile.relays import Relay
from tests.integration.administration import Administrator
from tests.integration.outbox_stage import OutboxStage
from tests.integration.poller import DATABASES, PolledOutbox, url_of
from tests.ops.cut_over.outbox import Outbox, delete_records
from tests.projections.shop import catch_up
from tests.waiting import wait_until

_READERS = pytest.mark.parametrize("log", [True, False], ids=["log", "trigger"])


class _Model:
    """Lists each key's ``n`` in the order of the handler's calls."""

    def __init__(self, bridge, tag, monkeypatch):
        self.values = defaultdict(list)
        self.events = []
        self._bridge = bridge
        self._module = ModuleType("outbox_model")
        self._module.projection = Projection(
            "list", [tag], self._apply, MemoryStore(), attempts=1, on_reset=self._clear
        )
        monkeypatch.setitem(sys.modules, "outbox_model", self._module)
        monkeypatch.setattr(sys, "path", list(sys.path))

    def _apply(self, event, _tx):
        self.events.append(event)
        self.values[event.persistence_id].append(json.loads(event.payload)["n"])

    def _clear(self, _tx):
        self.events.clear()
        self.values.clear()

    def change(self, **options):
        self._module.projection = replace(self._module.projection, **options)

    def rebuild(self, *options, code=0):
        reset = "projection", "reset", "outbox_model:projection", "--from-journal", "--yes"
        ended = self._bridge.end_of_call(*reset, *options)
        assert ended.code == code, ended
        return ended.out + ended.err

    def refusal(self):
        before = list(self.events)
        said = self.rebuild(code=6)
        assert "nothing was changed" in said
        assert self.events == before
        return said

    def catch_up(self):
        catch_up(self._module.projection, load_config(self._bridge.config, {}))

    def is_applied(self, key, row_id):
        try:
            asyncio.run(self._module.projection.wait_for(key, row_id, 0.3))
        except TimeoutError:
            return False
        return True


@pytest.fixture(params=DATABASES)
def outbox(request, tmp_path, kafka, app):
    return PolledOutbox(tmp_path, url_of(request, request.param), kafka.bootstrap_servers, app)


@pytest.fixture
def model(outbox, monkeypatch):
    return _Model(outbox.bridge, outbox.topic, monkeypatch)


def _drain(stage):
    stage.bridge.call("relay", "--until-caught-up")


def _replace_poller(outbox, **settings):
    """Let a poller send four rows, and start a relay that finds nothing to publish."""
    Administrator(outbox.servers).create_topic(outbox.topic, {"retention.ms": "-1"}, 4)
    outbox.add("a", "b", "c")
    outbox.add("a")
    outbox.poll(outbox.producer(partitioner="murmur2"))
    outbox.configure_for(**settings)
    outbox.bridge.call("init")
    _drain(outbox)


def _expire(outbox):
    for partition in range(4):
        delete_records(outbox.servers, outbox.topic, partition, -1)


@_READERS
@pytest.mark.slow_cases("postgresql-trigger", "mariadb-log")
def test_each_event_is_applied_once_wherever_it_is_at_the_cut(outbox, model, log, monkeypatch):
    _replace_poller(outbox, log=log, more={"relay": {"shards": 2}})
    outbox.add("a", "expired")
    _drain(outbox)
    _expire(outbox)
    outbox.add("a", "b", "retained")
    _drain(outbox)
    at_the_cut = {key: list(values) for key, values in outbox.written.items()}
    outbox.add("a", "published later")
    read_into = JournalCut.read_into

    def after_the_cut(*arguments):
        _drain(outbox)
        outbox.add("a", "c", "pending")
        read_into(*arguments)

    monkeypatch.setattr(JournalCut, "read_into", after_the_cut)
    assert "9 events are applied" in model.rebuild()
    assert model.values == at_the_cut
    assert [event.persistence_id for event in model.events[:4]] == ["a", "b", "c", "a"]
    _drain(outbox)
    model.catch_up()
    assert model.values == outbox.written


@_READERS
@pytest.mark.slow_cases("postgresql-log", "postgresql-trigger", "mariadb-trigger")
def test_wait_for_knows_the_rows_of_the_poller(outbox, model, log, tmp_path):
    model.change(store=SqlStore(f"sqlite:///{tmp_path / 'model.db'}"))
    _replace_poller(outbox, log=log, columns={"headers": ["id"]})
    outbox.add("a")
    assert "4 events are applied" in model.rebuild()
    found = [model.is_applied("a", row_id) for row_id in (1, 2, 4, 5)]
    assert found == [True, False, True, False]
    _drain(outbox)
    model.catch_up()
    assert model.is_applied("a", 5)
    assert model.values == outbox.written

    assert not any(event.replayed for event in model.events)
    model.rebuild()
    assert model.values == outbox.written
    assert all(event.replayed for event in model.events)


@_READERS
@pytest.mark.slow_cases("postgresql-log", "mariadb-log", "mariadb-trigger")
def test_a_topic_that_the_relay_has_yet_to_create(outbox, model, log, app, tmp_path):
    model.change(store=SqlStore(f"sqlite:///{tmp_path / 'model.db'}"))
    topics = {"name": f"{app}.{{tag}}"}
    _replace_poller(outbox, log=log, topics=topics, accept_risks=["changed-records"])
    model.rebuild()
    assert model.values == outbox.written
    outbox.add("a", "new")
    _drain(outbox)
    model.catch_up()
    assert model.values == outbox.written


@pytest.mark.parametrize("outbox", DATABASES[:1], indirect=True)
def test_a_successor_knows_what_its_predecessor_has_applied(outbox, model, tmp_path):
    model.change(store=SqlStore(f"sqlite:///{tmp_path / 'model.db'}"))
    _replace_poller(outbox, log=True)
    model.rebuild()
    outbox.add("a", "new")
    _drain(outbox)
    model.change(name="list-2", replaces="list")
    model.rebuild()
    assert model.values == outbox.written
    assert [event.replayed for event in model.events] == [True] * 4 + [False] * 2


@pytest.mark.parametrize("outbox", DATABASES[:1], indirect=True)
def test_a_deleted_topic_is_reanchored_first(outbox, model):
    _replace_poller(outbox, log=True)
    outbox.add("a", "b")
    _drain(outbox)
    Administrator(outbox.servers).delete_topic(outbox.topic)
    assert "run `bridge cursors reanchor` first" in model.refusal()
    outbox.bridge.call("cursors", "reanchor", "--yes")
    model.rebuild()
    model.catch_up()
    assert model.values == outbox.written


@pytest.mark.parametrize("outbox", DATABASES[:1], indirect=True)
def test_a_reset_from_the_topics_refuses_those_that_begin_with_the_poller(outbox, model):
    _replace_poller(outbox, log=True)
    model.rebuild()
    ended = outbox.bridge.end_of_call("projection", "reset", "outbox_model:projection", "--yes")
    assert (ended.code, model.values) == (6, outbox.written)
    assert "add --from-journal" in ended.err


@pytest.mark.slow
@_READERS
def test_while_writers_and_a_relay_run(outbox, model, log):
    _replace_poller(outbox, log=log, more={"relay": {"shards": 2}})
    with Relay(outbox.bridge) as relay:
        with outbox.writing():
            wait_until(lambda: len(outbox.records()) > 100, 60, "the relay publishes")
            model.rebuild()
            rebuilt = len(model.events)
            wait_until(lambda: len(outbox.records()) > rebuilt + 50, 60, "it goes on")
        relay.terminate()
    _drain(outbox)
    model.catch_up()
    assert rebuilt > 100
    assert model.values == outbox.written


@_READERS
@pytest.mark.slow_cases("postgresql-log", "mariadb-log", "mariadb-trigger")
def test_parked_rows_are_left_to_their_release(outbox, model, log):
    _replace_poller(outbox, log=log)
    administrator = Administrator(outbox.servers)
    administrator.set_topic(outbox.topic, "max.message.bytes", "2000")
    large = json.dumps({"n": 1, "filler": "".join(map(str, range(3_000)))})
    insert = "INSERT INTO outbox (topic, message_key, body) VALUES (:topic, 'b', :body)"
    outbox.sql(insert, topic=outbox.topic, body=large)
    outbox.written["b"].append(1)
    outbox.add("a", "b")
    _drain(outbox)
    model.rebuild()
    assert model.values == {"a": [0, 1, 2], "b": [0], "c": [0]}

    administrator.set_topic(outbox.topic, "max.message.bytes", "1000000")
    with Relay(outbox.bridge) as relay:
        outbox.bridge.call("dlq", "replay", "b")
        wait_until(lambda: outbox.consumed() == outbox.written, 60, "the rows are released")
        relay.terminate()
    model.catch_up()
    assert model.values == outbox.written


@_READERS
@pytest.mark.slow_cases("postgresql-log", "postgresql-trigger", "mariadb-log")
def test_deleted_rows_are_refused_until_the_loss_is_accepted(outbox, model, log):
    _replace_poller(outbox, log=log)
    outbox.add("a", "gone")
    _drain(outbox)
    model.rebuild()

    outbox.sql("DELETE FROM outbox WHERE message_key IN ('b', 'c')")
    outbox.configure_for(log=log, delete_after_ms=3_600_000)
    assert "`delete_after_ms` is set" in model.refusal()
    outbox.configure_for(log=log)
    assert "other producers' records have 3 keys" in model.refusal()
    outbox.sql("DELETE FROM outbox WHERE message_key = 'gone'")
    said = model.refusal()
    assert "start='earliest-available'" in said
    assert "it lacks event 'gone'/" in said

    model.change(start="earliest-available")
    model.rebuild()
    assert model.values == {"a": [0, 1, 2]}


@_READERS
@pytest.mark.slow_cases("postgresql-trigger", "mariadb-log", "mariadb-trigger")
def test_a_poller_that_deleted_its_rows_is_refused(outbox, model, log):
    outbox.configure_for(log=log, columns={"sent": False})
    outbox.bridge.call("init")
    outbox.add("a")
    _drain(outbox)
    assert "the poller has deleted the rows" in model.refusal()
    model.change(start="earliest-available")
    model.rebuild()
    assert model.values == outbox.written


def test_rows_in_an_unknown_order_need_a_decision(tmp_path, database_url, kafka, app, monkeypatch):
    stage = OutboxStage(tmp_path, database_url, kafka.bootstrap_servers, app)
    model = _Model(stage.bridge, "order", monkeypatch)
    stage.create_outbox()
    stage.configure()
    stage.bridge.call("init")
    stage.write("twice", 1, 2)
    stage.write("once", 1)
    _drain(stage)
    model.rebuild()
    assert model.values == {"twice": [1, 2], "once": [1]}
    delete_records(stage.servers, f"{app}.order", 0, -1)

    said = model.refusal()
    assert "their keys include 'twice'\n" in said
    assert "`--if-unknown skip`" in said
    assert "left out: 2 rows" in model.rebuild("--if-unknown", "skip")
    assert model.values == {"once": [1]}
    model.rebuild("--if-unknown", "publish")
    stage.write("twice", 3)
    _drain(stage)
    model.catch_up()
    assert model.values == {"twice": [1, 2, 3], "once": [1]}
    reset = "projection", "reset", "outbox_model:projection", "--if-unknown", "skip"
    assert stage.bridge.end_of_call(*reset).code == 2


@_READERS
@pytest.mark.parametrize("keeps_rows", [True, False], ids=["kept", "deleted"])
@pytest.mark.slow_cases("kept-trigger", "deleted-log")
def test_after_a_cut_over(tmp_path, database_url, kafka, app, monkeypatch, log, keeps_rows):
    outbox = Outbox(tmp_path, database_url, kafka.bootstrap_servers, app, keeps_rows=keeps_rows)
    outbox.configure({"ordering": "wal"} if log else {})
    model = _Model(outbox.bridge, "order", monkeypatch)
    outbox.connector_publishes(outbox.write("aab"))
    outbox.bridge.call("init")
    outbox.connector_publishes(outbox.write("ac"))
    outbox.write("ab")
    outbox.counts("--past-init")
    if not keeps_rows:
        assert "deleted" in model.refusal()
        return

    model.rebuild()
    outbox.write("ad")
    _drain(outbox)
    model.catch_up()
    assert model.values == {"a": [1, 2, 4, 6, 8], "b": [3, 7], "c": [5], "d": [9]}


@_READERS
def test_debeziums_rows_in_an_unknown_order(tmp_path, database_url, kafka, app, monkeypatch, log):
    outbox = Outbox(tmp_path, database_url, kafka.bootstrap_servers, app, keeps_rows=True)
    outbox.configure({"columns": {}, "ordering": "wal" if log else "auto"})
    model = _Model(outbox.bridge, "order", monkeypatch)
    outbox.connector_publishes(outbox.write("aab"))
    outbox.bridge.call("init")
    outbox.write("a")
    outbox.counts("--past-init")
    assert "2 rows is unknown; their keys include 'a'" in model.refusal()
    model.rebuild("--if-unknown", "skip")
    assert model.values == {"a": [4], "b": [3]}
