"""An application waits for an outbox table's event by the id of its row."""

import asyncio
from dataclasses import replace
from functools import partial
from uuid import uuid4

import pytest

from bridge.config import load_config
from bridge.core.projection.offsets import EntityKey, IncomingEvent, PartitionKey
from bridge.projections import MemoryStore, Projection, SqlStore
from bridge.projections.row_ids import row_entries
from bridge.projections.stores.base import opened
from bridge.projections.stores.control import DeadLetter
from bridge.records.subscription import JournalTraits
from bridge.testing import make_events
from bridge.writer import Event
from tests.integration.outbox_stage import OutboxStage
from tests.projections.shop import catch_up, soon
from tests.projections.stores.databases import SERVERS, run_sql, url_of

_COLUMNS = {"id": "id", "persistence_id": "k", "tags": "orders", "payload": "payload"}


@pytest.mark.parametrize("kind", ["memory", "sqlite", *SERVERS])
def test_only_the_id_of_an_applied_row_counts(request, kind):
    store = MemoryStore() if kind == "memory" else SqlStore(url_of(request, kind))
    uuid = uuid4()
    ids = ["9", uuid.hex.upper(), "4"]
    events = make_events("anna", *(Event(type="T", payload={}, metadata={"id": n}) for n in ids))
    head = IncomingEvent(EntityKey(events[0].source, b"anna"), 3, False, 2)
    seen = [head, *row_entries(events, JournalTraits(is_outbox=True, id_header="id"))]

    async def play():
        async with opened(store):
            claim = await store.claim(PartitionKey("totals", events[0].topic, 0), "id", 0)
            async with store.advance(claim, 3, seen) as tx:
                await store.control.add_dead_letters(tx, "totals", [DeadLetter(events[2], "no", 0)])
            has = store.control.has_applied
            assert [await has("totals", "anna", id_) for id_ in (9, str(uuid))] == [True, True]
            # Neither bridge's own number, nor a lower id, nor that of a dead letter.
            assert [await has("totals", "anna", id_) for id_ in (1, 8, 4)] == [False] * 3
            assert not await has("totals", "bert", 9)
            await Projection("totals", ["orders"], lambda *_: None, store).wait_for(
                "anna", uuid, 30
            )

    asyncio.run(play())


@pytest.mark.parametrize("ordering", ["wal", "snapshot"])
def test_a_wait_ends_when_its_row_is_applied(tmp_path, database_url, kafka, app, ordering):
    stage = OutboxStage(tmp_path, database_url, kafka.bootstrap_servers, app)
    stage.sql("CREATE TABLE outbox (id bigint PRIMARY KEY, k text, payload jsonb)")
    worker = Projection(
        "orders", ["orders"], lambda *_: None, SqlStore(database_url, schema="public")
    )
    elsewhere = replace(worker, store=SqlStore(database_url, schema="public"))

    def install(**more):
        stage.configure(layout="custom", table="outbox", ordering=ordering, columns=_COLUMNS | more)
        stage.bridge.call("init")

    def apply(row_id):
        stage.sql("INSERT INTO outbox VALUES (:id, 'anna', '{}')", "DELETE FROM outbox", id=row_id)
        stage.bridge.call("relay", "--until-caught-up")
        catch_up(worker, load_config(stage.bridge.config, {}))

    async def claim():
        async with worker.running(load_config(stage.bridge.config, {})):
            marks = partial(stage.sql, "SELECT 1 FROM bridge_projection_late")
            await soon(partial(asyncio.to_thread, marks), "the worker has claimed")

    install()
    if ordering == "snapshot":  # only the log's records have the id by default
        apply(20)
        with pytest.raises(TimeoutError, match=r"columns\.headers"):
            elsewhere.wait_for_sync("anna", 1, timeout=2)
        run_sql(database_url, "DELETE FROM bridge_projection_late")  # as in an earlier release
        asyncio.run(claim())
        with pytest.raises(TimeoutError):
            elsewhere.wait_for_sync("anna", 1, timeout=0.5)
        install(headers=["id"])
    apply(7)
    elsewhere.wait_for_sync("anna", 7, timeout=30)
    with pytest.raises(TimeoutError):
        elsewhere.wait_for_sync("anna", 1, timeout=0.5)
    apply(1)
    elsewhere.wait_for_sync("anna", 1, timeout=30)
