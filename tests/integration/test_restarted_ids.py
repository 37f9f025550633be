"""With the trigger, a row with an earlier event's id, key and payload is reported, and kept."""

import json
import uuid

import pytest

from bridge.errors import SetupError
from tests.hostile.relays import Relay
from tests.integration.cleaning import table_of
from tests.integration.poller import DATABASES, PolledOutbox, url_of
from tests.upgrade.releases import extract, run_released
from tests.waiting import wait_until


@pytest.fixture(params=DATABASES)
def outbox(request, tmp_path, kafka, app):
    return PolledOutbox(tmp_path, url_of(request, request.param), kafka.bootstrap_servers, app)


def _write_from_id_1(outbox, *keys):
    outbox.sql(f"TRUNCATE outbox{' RESTART IDENTITY' if outbox.is_postgres else ''}")
    outbox.written.clear()
    outbox.add(*keys)


def _reported(outbox):
    """Run a relay until it has caught up, and return the events that it names as repeated."""
    end = outbox.bridge.end_of_run("relay", "--until-caught-up")
    assert end.work_code == 0, end.err
    lines = [json.loads(line) for line in end.err.splitlines() if '"keys_repeated"' in line]
    assert [line["rows"] for line in lines] == [len(line["first"]) for line in lines]
    return [key for line in lines for key in line["first"]]


def _left_by_clean_up(outbox):
    """Delete the rows that the database has a number for, as if every cursor had passed them."""
    with table_of(outbox) as table:
        rows = [row for row in table.old_rows(10) if row.numbers or row.is_sent]
        table.head(rows)
        table.delete(rows)
    return outbox.keys_in_table()


@pytest.mark.slow_cases("mariadb")
def test_rows_that_repeat_events_after_the_ids_restart_are_reported_and_kept(outbox):
    outbox.configure_for(log=False, delete_after_ms=0)
    outbox.bridge.call("init")
    outbox.add("purged")
    assert _reported(outbox) == []
    outbox.add("waiting")
    _write_from_id_1(outbox, "purged", "waiting", "new")
    assert _reported(outbox) == ["purged/1", "waiting/2"]
    assert outbox.consumed() == {"purged": [0], "waiting": [0], "new": [0]}
    assert _left_by_clean_up(outbox) == ["purged", "waiting"]
    report = outbox.bridge.end_of_call("verify", "--json").json
    assert set(report["examples"]) <= {"changed", "compacted"}

    # The row was listed as published before its successor took its place.
    _write_from_id_1(outbox, "other")
    with table_of(outbox) as table:
        listed = list(table.old_rows(10))
        _write_from_id_1(outbox, "other")
        assert (len(listed), table.delete(listed)) == (1, 0)


def _drop_the_trigger(outbox):
    [(name,)] = outbox.sql(
        "SELECT trigger_name FROM information_schema.triggers WHERE event_object_table = 'outbox'"
        + ("" if outbox.is_postgres else " AND trigger_schema = DATABASE()")
    )
    outbox.sql(f"DROP TRIGGER {name}{' ON outbox' if outbox.is_postgres else ''}")


def _miss_rows(outbox):
    _drop_the_trigger(outbox)
    _write_from_id_1(outbox, "a", "b")


def _hide_a_column(outbox):
    outbox.sql("ALTER TABLE outbox RENAME COLUMN body TO hidden")
    outbox.sql(f"TRUNCATE outbox{' RESTART IDENTITY' if outbox.is_postgres else ''}")
    insert = "INSERT INTO outbox (topic, message_key, hidden) VALUES (:topic, :key, :body)"
    for key in "ab":
        outbox.sql(insert, topic=outbox.topic, key=key, body=json.dumps({"n": 0}))
    outbox.configure_for(log=False, delete_after_ms=0, columns={"payload": "hidden"})


@pytest.mark.parametrize("lapse", [_miss_rows, _hide_a_column])
@pytest.mark.sampled
def test_a_repeat_that_the_trigger_has_not_seen_is_kept_and_reported(outbox, lapse):
    outbox.configure_for(log=False, delete_after_ms=0)
    outbox.bridge.call("init")
    outbox.add("a")
    outbox.drain()
    lapse(outbox)
    if not outbox.is_postgres:  # there, no cursor has to move before the row may go
        with pytest.raises(SetupError, match="may have missed rows"):
            _left_by_clean_up(outbox)
    outbox.bridge.call("init")
    if not outbox.is_postgres:
        outbox.bridge.call("cursors", "reanchor", "--yes")
    column = "body" if lapse is _miss_rows else "hidden"
    insert = f"INSERT INTO outbox (topic, message_key, {column}) VALUES (:topic, 'c', :body)"
    outbox.sql(insert, topic=outbox.topic, body=json.dumps({"n": 0}))
    with Relay(outbox.bridge):
        wait_until(lambda: "c" not in outbox.keys_in_table(), 90, "the later row is deleted")
        wait_until(lambda: "unread_rows_kept" in outbox.bridge.log.read_text(), 60, "a report")
    repeated = [0] if outbox.is_postgres else [0, 0]  # a re-anchor tells them apart by their time
    assert outbox.consumed() == {"a": repeated, "b": [0], "c": [0]}
    assert "a" in outbox.keys_in_table()
    with table_of(outbox) as table:
        assert [row for row in table.old_rows(10) if row.numbers] == []


def test_a_repair_keeps_no_row_that_has_a_uuid_or_is_marked_as_sent(outbox):
    outbox.sql("ALTER TABLE outbox ADD COLUMN event varchar(36)")
    outbox.configure_for(log=False, delete_after_ms=0, columns={"event_id": "event"})
    outbox.bridge.call("init")
    insert = "INSERT INTO outbox (topic, message_key, body, event) VALUES ('t', :key, '{}', :event)"
    for key, event in (("uuid", str(uuid.uuid4())), ("counted", "7"), ("sent", "8")):
        outbox.sql(insert, key=key, event=event)
    outbox.sql("UPDATE outbox SET sent_at = created_at WHERE message_key = 'sent'")
    _drop_the_trigger(outbox)
    outbox.bridge.call("init")
    assert _left_by_clean_up(outbox) == ["counted"]


def test_a_repeat_that_the_trigger_of_0_3_0_has_dropped_is_kept(outbox, tmp_path):
    extract("0.3.0", tmp_path)
    outbox.configure_for(log=False, columns={"sent": None})
    run_released(tmp_path, outbox.bridge, "init")
    outbox.add("a")
    _write_from_id_1(outbox, "a")
    outbox.configure_for(log=False, delete_after_ms=0)
    outbox.bridge.call("init")
    outbox.add("later")
    outbox.bridge.call("init")
    assert _left_by_clean_up(outbox) == ["a"]


@pytest.mark.slow_cases("postgresql")
def test_from_the_log_they_are_published_and_verify_finds_their_own_records(outbox):
    outbox.configure_for(log=True)
    outbox.bridge.call("init")
    outbox.add("a")
    outbox.drain()
    _write_from_id_1(outbox, "a")
    assert _reported(outbox) == []
    assert outbox.consumed() == {"a": [0, 0]}
    assert outbox.verified() == {"compacted": 1, "compared": 1}
