"""Projections on Debezium's topics, before and after a cut-over."""

import pytest

from bridge.admin.context import JournalContext
from bridge.config import load_config
from bridge.errors import OperatorError
from bridge.kafka.acl.errors import AclError
from bridge.projections import MemoryStore, Projection
from bridge.projections.worker import assemble
from tests.logs.capture import capture_logs
from tests.projections.shop import catch_up


def _project(outbox, start="earliest-available"):
    """Run a new projection until it has caught up, and return the ids of its entities."""
    applied = []

    async def apply(event, _tx):
        applied.append(event.persistence_id)

    projection = Projection(
        "totals", ["order"], apply, MemoryStore(), start=start, attempts=1, on_error="dead_letter"
    )
    catch_up(projection, load_config(outbox.bridge.config, {}))
    return sorted(applied)


def _assert_stops(outbox):
    with pytest.raises(OperatorError, match=r"offset 0\).*has not written to this topic.*cut-over"):
        _project(outbox)


def test_the_connectors_records_stop_a_projection_until_the_cut_over(deleting):
    deleting.bridge.call("init")
    deleting.connector_publishes(deleting.write("adada"))
    _assert_stops(deleting)

    assert deleting.counts() == {"records": 5, "published": 5}
    with pytest.raises(OperatorError, match=r"begins with records of a poller or of Debezium"):
        _project(deleting, start="beginning")
    assert _project(deleting) == []

    deleting.another_service_publishes("ad")
    deleting.write("ad")
    deleting.drain()
    with capture_logs() as logs:
        assert _project(deleting) == ["a", "d"]
    assert [entry["event"] for entry in logs].count("connector_records_skipped") == 2


def test_a_relay_that_has_not_written_to_the_topic_is_not_enough(deleting, monkeypatch):
    events = deleting.write("adada")
    deleting.bridge.call("init")
    assert deleting.drain().code == 0
    deleting.connector_publishes(events)
    _assert_stops(deleting)

    def deny(*_):
        raise AclError("denied")

    context = JournalContext(load_config(deleting.bridge.config, {}), "orders")
    cursors = [stored.cursor for stored in context.cursors()]
    with monkeypatch.context() as patch:  # it cannot know whether there was a cut-over
        patch.setattr(assemble, "read_parked", deny)
        with pytest.raises(AclError):
            assemble.is_relayed(context.config, "orders", context.brokers, cursors, "connector's")

    deleting.write("a")
    deleting.drain()
    assert _project(deleting) == ["a"]
