"""Parking, repairs, the clean-up, tombstones and projections, with a shaped record."""

import json
import sys
from types import ModuleType

import pytest

from bridge.config import load_config
from bridge.projections import MemoryStore, Projection
from tests.hostile.consumer import TopicReader
from tests.hostile.relays import Relay
from tests.integration.administration import Administrator
from tests.integration.cleaning import left_by_clean_up
from tests.integration.poller import DATABASES, PolledOutbox, url_of
from tests.projections.shop import catch_up

either_way = pytest.mark.parametrize("log", [True, False], ids=["log", "trigger"])

_VALUE = {
    "data": "body",
    "eventId": {"from": "$id", "as": "uuid"},
    "note": "note",
    "occurredAt": {"from": "created_at", "as": "iso"},
}
# With ce_id, bridge's own header has to move, and the repairs have to find it.
_HEADERS = {"X-Key": "message_key", "ce_id": {"from": "$id", "as": "uuid"}}


@pytest.fixture(params=DATABASES)
def outbox(request, tmp_path, kafka, app):
    found = PolledOutbox(tmp_path, url_of(request, request.param), kafka.bootstrap_servers, app)
    found.sql("ALTER TABLE outbox ADD note varchar(20) DEFAULT ''")
    return found


def _configure(outbox, log, value=_VALUE, headers=_HEADERS, **journal):
    outbox.configure_for(log=log, records={"value": value, "headers": headers}, **journal)


def _insert(outbox, key, body, note=""):
    insert = "INSERT INTO outbox (topic, message_key, body, note) VALUES (:t, :key, :body, :note)"
    outbox.sql(insert, t=outbox.topic, key=key, body=body, note=note)


def _contents(records):
    """Return each record's key, value and placed headers, sorted."""
    return sorted((one.key, one.value, *map(dict(one.headers).get, _HEADERS)) for one in records)


def _members(outbox, name):
    """Return each record's key and one member, in the order of the keys and then of the records."""
    records = sorted(outbox.records(), key=lambda record: record.key)
    return [(one.key.decode(), json.loads(one.value)[name]) for one in records]


def _projection(outbox, apply, **options):
    store = MemoryStore()
    return Projection("list", [outbox.topic], apply, store, attempts=1, **options), store


def _keep(event, tx):
    tx.setdefault("events", []).append(event)


@pytest.mark.sampled
@either_way
@pytest.mark.slow_cases("mariadb-trigger")
def test_replay_reanchor_and_clean_up_keep_the_bytes(outbox, log):
    outbox.add("a", "b")
    _configure(outbox, log, delete_after_ms=0)
    outbox.bridge.call("init")
    outbox.add("a", "b")
    outbox.drain()
    published = _contents(outbox.records())
    assert _members(outbox, "data") == [(key, {"n": n}) for key in "ab" for n in (0, 1)]
    assert outbox.verified() == {"compared": 4}

    copy = f"{outbox.app}--replay-1"
    replayed = outbox.bridge.end_of_call("replay", "--to", copy)
    assert "may not have all events" in replayed.err  # the clean-up may have had a poller's rows
    assert _contents(TopicReader(outbox.servers, copy).read()) == published

    outbox.bridge.call("cursors", "reanchor", "--yes")
    assert _contents(outbox.records()) == published
    Administrator(outbox.servers).delete_topic(outbox.topic)
    outbox.bridge.call("cursors", "reanchor", "--yes")
    assert _contents(outbox.records()) == published
    assert left_by_clean_up(outbox) == []


@pytest.mark.sampled
@either_way
@pytest.mark.slow_cases("mariadb-trigger")
def test_a_row_that_does_not_fit_is_parked_until_the_shape_allows_it(outbox, log):
    _configure(outbox, log, _VALUE | {"note": {"from": "note", "as": "number"}})
    _insert(outbox, "old", "{}", "")
    outbox.bridge.call("init")
    for key, note in (("new", "many"), ("new", "2"), ("fits", "3")):
        _insert(outbox, key, "{}", note)
    outbox.drain()
    assert _members(outbox, "note") == [("fits", 3)]
    reason = "note is not a number, which the member note needs"
    assert outbox.bridge.call("dlq", "list").count(reason) == 2

    _configure(outbox, log)
    outbox.bridge.call("cursors", "accept-format")
    with Relay(outbox.bridge) as relay:
        outbox.bridge.call("dlq", "replay", "--all")
        assert relay.terminate() == 0
    assert _members(outbox, "note") == [("fits", 3), ("new", "many"), ("new", "2"), ("old", "")]
    assert outbox.verified() == {"compared": 4}


@pytest.mark.sampled
@either_way
@pytest.mark.slow_cases("postgresql-log")
def test_a_tombstone_has_the_headers_and_reaches_a_projection(outbox, log):
    nullable = "ALTER body DROP NOT NULL" if outbox.is_postgres else "MODIFY body text"
    outbox.sql(f"ALTER TABLE outbox {nullable}")
    _configure(outbox, log, more={"topics": {"compacted": [outbox.topic]}})
    outbox.bridge.call("init")
    for body in ('{"n": 1.10}', None, "null"):
        _insert(outbox, "a", body)
    outbox.drain()
    found = [(one.value is None, dict(one.headers)["X-Key"]) for one in outbox.records()]
    assert found == [(False, b"a"), (True, b"a"), (True, b"a")]
    assert outbox.verified() == {"compared": 3}
    projection, store = _projection(outbox, _keep)
    catch_up(projection, load_config(outbox.bridge.config, {}))
    events = [(event.payload, event.deleted) for event in store.rows["events"]]
    assert events == [(b'{"n": 1.10}', False), (b"", True), (b"", True)]


@pytest.mark.parametrize("outbox", ["postgresql"], indirect=True)
def test_a_projection_gets_the_payload_from_a_record_and_from_its_dead_letter(outbox, monkeypatch):
    failing = {"b"}

    def apply(event, tx):
        if event.persistence_id in failing:
            raise ValueError
        _keep(event, tx)

    def applied():
        events = store.rows["events"]
        return sorted((one.persistence_id, one.payload, dict(one.metadata)) for one in events)

    _configure(outbox, log=True)
    outbox.bridge.call("init")
    outbox.add("a", "b")
    outbox.drain()
    projection, store = _projection(outbox, apply, on_error="dead_letter")
    monkeypatch.setitem(sys.modules, "shaped_model", module := ModuleType("shaped_model"))
    monkeypatch.setattr(sys, "path", list(sys.path))
    module.projection = projection
    config = load_config(outbox.bridge.config, {})
    catch_up(projection, config)
    expected = [(key, b'{"n": 0}', {"X-Key": key, "id": id_}) for key, id_ in ("a1", "b2")]
    assert applied() == expected[:1]

    failing.clear()
    outbox.bridge.call("projection", "dlq", "retry", "shaped_model:projection", "--all")
    assert applied() == expected
