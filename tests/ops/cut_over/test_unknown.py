"""A cut-over guesses neither the identity of an event nor the order of a key."""

import json
import time

import pytest
from sqlalchemy import text

from tests.compaction.cleaner import COMPACTED
from tests.ops.cut_over.outbox import Event


def _sql(outbox, statement):
    with outbox.engine.begin() as db:
        db.execute(text(statement))


def _own_values(outbox):
    own = (record for record in outbox.consumed() if "ce_id" in dict(record.headers()))
    return [json.loads(record.value())["n"] for record in own]


@pytest.mark.parametrize(
    ("decision", "published"), [("publish", [2]), pytest.param("skip", [], marks=pytest.mark.slow)]
)
def test_an_id_that_is_used_again_needs_a_decision(keeping, decision, published):
    _sql(keeping, "ALTER TABLE outbox ALTER id TYPE text")
    yesterday_ms = round((time.time() - 86_400) * 1000)
    truncated = Event("1", "a", '{"n": 0}', 0)
    keeping.connector_publishes([truncated], rewrite=lambda _: {"timestamp": yesterday_ms})
    keeping.bridge.call("init")
    keeping.connector_publishes(keeping.write("b"))
    _sql(keeping, """INSERT INTO outbox VALUES ('1', 'order', 'a', 'changed', '{"n": 2}', 2)""")

    assert "1 event has the id of a record" in keeping.refusal("--past-init")
    assert keeping.counts("--past-init", "--if-unknown", decision)["unknown_id"] == 1
    assert _own_values(keeping) == published


@pytest.mark.slow
def test_a_new_compacted_topic_is_not_filled_in_an_unknown_order(keeping):
    keeping.configure(
        {"columns": {}, "ordering": "wal"}, topics=COMPACTED | {"compacted": "*.price"}
    )
    keeping.write("aa")
    _sql(keeping, "UPDATE outbox SET aggregatetype = 'price'")
    keeping.bridge.call("init")
    keeping.connector_publishes(keeping.write("bcd"))

    assert "2 events from before `bridge init`" in keeping.refusal("--past-init")
    assert keeping.counts("--past-init", "--if-unknown", "publish")["unknown_order"] == 2
