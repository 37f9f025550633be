"""Steps shared by the tests of record formats, on a `SqliteStage`."""

import asyncio
import json

from bridge.config import load_config
from bridge.projections import MemoryStore, Projection
from tests.integration.administration import Administrator


def adapted(event_type, event, version=1):
    """Return a payload as actor-ts stores it with an event adapter."""
    return json.dumps({"_v": version, "_t": event_type, "_e": event})


def project(stage):
    """Return the events that a new projection of the tag `red` gets."""
    events = []

    async def run():
        projection = Projection(
            "all", ["red"], events.append, MemoryStore(), delivery="at_least_once", attempts=1
        )
        async with projection.running(load_config(stage.bridge.config, {})) as running:
            await running.until_caught_up()

    asyncio.run(run())
    return events


def tail(stage, limit):
    """Return the first records of the tag `red`, as `bridge tail --json` prints them."""
    lines = stage.bridge.call("tail", "red", "--from-beginning", "--json", "--limit", str(limit))
    return [json.loads(line) for line in lines.splitlines()]


def check_commands(stage, sections):
    """Assert that the operator's commands and a projection work on records of this format.

    The event type `Paid` must take an integer `n`.
    """
    stage.configure(**sections)
    stage.add("a", 1, 2, payload=adapted("Paid", {"n": 1}))
    stage.add("b", 1, payload=None)
    stage.add("b", 2, payload=adapted("Paid", {"n": 2}))
    stage.drain()
    assert "payload is NULL" in stage.bridge.call("dlq", "list")
    stage.bridge.end_of_call("dlq", "discard", "b", "1", "--wait", "0")
    assert stage.drain().work_code == 0
    assert stage.published() == [("red", "a/1"), ("red", "a/2"), ("red", "b/2")]

    Administrator(stage.servers).delete_topic(f"{stage.app}--orders--cursors")
    stage.add("a", 3, payload=adapted("Paid", {"n": 3}))
    stage.bridge.call("cursors", "reanchor", "--yes")
    assert stage.drain().work_code == 0
    assert [event_id for _, event_id in stage.published()] == ["a/1", "a/2", "b/2", "a/3"]

    expected = [{"n": n} for n in (1, 1, 2, 3)]
    assert [(e.type, e.json()) for e in project(stage)] == [("Paid", one) for one in expected]
    assert [json.loads(record["payload"]) for record in tail(stage, 4)] == expected
    assert stage.bridge.verify()["changed"] == 0
    stage.execute("UPDATE events SET payload = replace(payload, '3', '4') WHERE sequence_nr = 3")
    assert stage.bridge.end_of_call("verify", "--json").json["changed"] == 1
