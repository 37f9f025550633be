"""With the trigger, a row with an earlier event's id, key and payload is reported, and kept."""

import json
from contextlib import closing

import pytest

from bridge.config import load_config
from bridge.journals.registry import open_outbox_table
from tests.integration.poller import DATABASES, PolledOutbox, url_of

pytestmark = pytest.mark.extended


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
    assert end.code == 0, end.err
    lines = [json.loads(line) for line in end.err.splitlines() if '"keys_repeated"' in line]
    assert [line["rows"] for line in lines] == [len(line["first"]) for line in lines]
    return [key for line in lines for key in line["first"]]


def _left_by_clean_up(outbox):
    with closing(open_outbox_table(load_config(outbox.bridge.config, {}), "orders")) as table:
        table.delete(table.old_rows((), 10).rows, ())
    return outbox.keys_in_table()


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
    with closing(open_outbox_table(load_config(outbox.bridge.config, {}), "orders")) as table:
        listed = table.old_rows((), 10).rows
        _write_from_id_1(outbox, "other")
        assert (len(listed), table.delete(listed, ())) == (1, 0)


def test_from_the_log_they_are_published_and_verify_finds_their_own_records(outbox):
    outbox.configure_for(log=True)
    outbox.bridge.call("init")
    outbox.add("a")
    outbox.drain()
    _write_from_id_1(outbox, "a")
    assert _reported(outbox) == []
    assert outbox.consumed() == {"a": [0, 0]}
    assert outbox.verified() == {"compacted": 1, "compared": 1}
