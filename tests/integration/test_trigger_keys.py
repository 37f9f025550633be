"""The trigger's keys tell an event's rows apart, and go when the rows are published and gone."""

import json

import pytest

from tests.integration.cleaning import left_by_clean_up
from tests.integration.poller import DATABASES, PolledOutbox, url_of
from tests.integration.purging import purge_all

_COUNTED = ("compared", "compacted", "unidentified")
_INSERT = "INSERT INTO outbox (topic, message_key, body, event) VALUES (:topic, 'a', '{}', :event)"


@pytest.fixture(params=DATABASES)
def outbox(request, tmp_path, kafka, app):
    return PolledOutbox(tmp_path, url_of(request, request.param), kafka.bootstrap_servers, app)


def _rows_left(outbox):
    has_keys = not outbox.is_postgres and outbox.sql("SHOW TABLES LIKE 'bridge_keys'")
    names = ["bridge_outbox", "bridge_purged", *(["bridge_keys"] if has_keys else [])]
    schema = "bridge_public_outbox." * outbox.is_postgres
    return sum(outbox.sql(f"SELECT count(*) FROM {schema}{name}")[0][0] for name in names)


def _differences(outbox):
    """`compacted` only counts the records of deleted rows, `unidentified` rows without ids."""
    found = outbox.verified()
    return {kind: n for kind, n in found.items() if n and kind not in _COUNTED}


@pytest.mark.parametrize(
    "columns", [{}, pytest.param({"id": None}, marks=pytest.mark.slow)], ids=["with ids", "without"]
)
@pytest.mark.slow_cases("postgresql-with ids")
def test_the_keys_of_rows_that_are_gone_go_without_a_false_alarm(outbox, columns):
    outbox.configure_for(log=False, columns=columns)
    outbox.bridge.call("init")
    outbox.add(*(f"k{n}" for n in range(10)))
    outbox.add("stays")
    outbox.sql("DELETE FROM outbox WHERE message_key <> 'stays'")
    outbox.drain()
    assert 1 <= _rows_left(outbox) <= 2  # one row has the highest number
    assert _differences(outbox) == {}

    outbox.sql("DELETE FROM outbox")
    outbox.drain()
    assert _rows_left(outbox) == 1
    outbox.bridge.call("init")
    outbox.add("k0")
    outbox.drain()
    outbox.bridge.call("cursors", "reanchor", "--yes")
    [status] = outbox.bridge.end_of_call("status", "--json").json["journals"]
    assert not status["lost_events"]
    assert (outbox.consumed(), _differences(outbox)) == (outbox.written, {})


@pytest.mark.slow_cases("mariadb")
def test_an_event_with_a_row_for_each_topic_reaches_both(outbox):
    outbox.sql("ALTER TABLE outbox ADD COLUMN event varchar(36)")
    outbox.configure_for(log=False, delete_after_ms=0, columns={"event_id": "event"})
    topics = [f"{outbox.topic}-a", f"{outbox.topic}-b"]

    def add(event, *some):
        for topic in some:
            outbox.sql(_INSERT, topic=topic, event=event)

    add("before init", *topics)
    outbox.bridge.call("init")
    add("together", *topics)
    add("apart", topics[0])
    outbox.drain()
    purge_all(outbox.bridge.config)
    add("apart", topics[1])
    log = outbox.bridge.end_of_run("relay", "--until-caught-up").err
    assert [line for line in map(json.loads, log.splitlines()) if line["level"] != "info"] == []
    assert sorted(record.topic for record in outbox.records()) == sorted(topics * 3)
    assert outbox.verified() == {"compared": 6}
    assert left_by_clean_up(outbox) == []
