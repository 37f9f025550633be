"""No command claims agreement or hides events after bridge has given some up."""

import json

import pytest

from tests.integration.poller import PolledOutbox, url_of
from tests.services.mysql import READABLE_LOG


@pytest.fixture
def outbox(request, tmp_path, kafka, app, product):
    return PolledOutbox(tmp_path, url_of(request, product), kafka.bootstrap_servers, app)


def _given_up(outbox):
    said = outbox.bridge.call("verify")
    assert ("no difference in the" in said, "agree" in said) == (True, False), said
    return list(json.loads(outbox.bridge.call("verify", "--json"))["coverage"]["given_up"])


@pytest.mark.parametrize("product", ["postgresql"])
def test_a_discarded_event_whose_row_is_gone_is_named(outbox):
    outbox.configure_for(log=True)
    outbox.bridge.call("init")
    outbox.add("a")
    outbox.sql("INSERT INTO outbox (message_key, body) VALUES ('b', '{}')")
    outbox.sql("DELETE FROM outbox WHERE message_key = 'b'")
    outbox.drain()
    [parked] = json.loads(outbox.bridge.call("dlq", "list", "--json"))["orders"]["parked"]
    outbox.bridge.end_of_call("dlq", "discard", "b", str(parked["first"]), "--wait", "0")
    outbox.drain()
    assert _given_up(outbox) == ["discarded"]


@pytest.mark.parametrize(("product", "log"), [("mariadb", False), ("mariadb", True)])
def test_uninstall_does_not_call_a_marked_row_deleted(outbox, log):
    outbox.configure_for(log=log)
    outbox.bridge.call("init")
    outbox.add("a", "b", "gone")
    outbox.sql("UPDATE outbox SET sent_at = now()", "DELETE FROM outbox WHERE message_key = 'gone'")
    refused = outbox.bridge.end_of_call("uninstall")
    said = " ".join(refused.err.split())
    assert (refused.code != 0, "the only copy of 1 event " in said) == (True, True), refused
    assert "2 events that bridge is not known to have published; their rows stay" in said


def _insert_marked(outbox, n):
    insert = "INSERT INTO outbox (topic, message_key, body, sent_at) VALUES (:t, 'a', :b, now())"
    outbox.sql(insert, t=outbox.topic, b=json.dumps({"n": n}))


@pytest.mark.parametrize(
    ("product", "has_age"),
    [
        ("postgresql", True),
        ("mariadb", True),
        pytest.param("postgresql", False, marks=pytest.mark.slow),
    ],
)
@pytest.mark.slow_cases("postgresql-True")
def test_marked_rows_of_a_lost_log_are_published_or_counted(request, outbox, product, has_age):
    _insert_marked(outbox, 0)  # the poller's
    columns = {} if has_age else {"id": None, "event_id": "id", "timestamp": None}
    outbox.configure_for(log=True, columns=columns)
    outbox.bridge.call("init")
    outbox.add("b")
    outbox.drain()
    _insert_marked(outbox, 1)
    outbox.drain()
    _insert_marked(outbox, 2)
    if outbox.is_postgres:
        outbox.sql(
            "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots"
            " WHERE database = current_database() AND NOT temporary"
        )
    else:
        request.getfixturevalue("shared_mysql")(product, **READABLE_LOG).purge_log()
    outbox.bridge.call("init")
    said = outbox.bridge.call("cursors", "reanchor", "--yes", "--drop-events")
    assert "3 rows are marked as sent (1 was at the first" in said
    assert ("no id or time shows" in said) is not has_age
    assert outbox.consumed() == {"b": [0]} | ({"a": [1, 2]} if has_age else {})
    assert _given_up(outbox) == ["reanchor"]


@pytest.mark.parametrize("product", ["postgresql", "mariadb"])
@pytest.mark.slow_cases("mariadb")
def test_a_repaired_trigger_is_named(outbox):
    outbox.configure_for(log=False)
    outbox.bridge.call("init")
    outbox.add("a")
    outbox.drain()
    outbox.bridge.call("init")
    assert outbox.bridge.call("verify").endswith("journal and topics agree\n")
    outbox.sql(f"DROP TRIGGER bridge_outbox_copy{' ON outbox' if outbox.is_postgres else ''}")
    outbox.bridge.call("init")
    if not outbox.is_postgres:
        assert "agree" not in outbox.bridge.call("cursors", "reanchor", "--yes")
    assert _given_up(outbox) == ["trigger_repaired"]
