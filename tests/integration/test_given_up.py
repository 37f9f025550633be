"""No command claims agreement or hides events after bridge has given some up."""

import json

import pytest

from tests.integration.poller import PolledOutbox, url_of

pytestmark = pytest.mark.extended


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
