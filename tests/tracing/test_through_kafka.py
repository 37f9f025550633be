"""One trace runs through PostgreSQL, a relay process and Kafka."""

import asyncio

from sqlalchemy import Engine, event, text

from bridge.config import load_config
from bridge.projections import MemoryStore, Projection, SqlStore
from bridge.writer import Event, append
from tests.ops.shop import Shop
from tests.projections.shop import Shop as TopicShop
from tests.projections.shop import catch_up, numbers


def test_request_and_handler_are_in_one_trace(spans, tmp_path, app, database_url, kafka, capsys):
    shop = Shop(tmp_path, app, database_url, kafka.bootstrap_servers, capsys)
    shop.configure()
    assert shop.bridge("init").code == 0
    with spans.start("request"), shop.connect() as connection:
        placed = Event(type="Placed", payload={}, tags=["orders"])
        append(connection, "a", [placed], expected_sequence_nr=0)
    shop.relay()

    async def project():
        projection = Projection("totals", ["orders"], spans.work, MemoryStore())
        async with projection.running(load_config(shop.config, {})) as running:
            await running.until_caught_up()

    asyncio.run(project())
    assert spans.ancestors("work") == ["request", "append", f"process {app}.orders", "work"]


def test_each_batch_starts_a_trace_and_the_worker_leaves_no_other(spans, tmp_path, app, kafka):
    shop = TopicShop(kafka.bootstrap_servers, app, tmp_path)
    shop.publish(numbers("anna", 1, 4))
    statements = []

    def instrumentation(*_):
        """Like some real ones, it ignores the request to suppress it."""
        with spans.start("statement"):
            statements.append(1)

    def handle(_events, tx):
        tx.execute(text("SELECT 1"))

    store = SqlStore(f"sqlite:///{tmp_path}/model.db")
    projection = Projection(
        "totals", ["orders"], store=store, batch_handler=handle, batch_max_records=2
    )
    event.listen(Engine, "before_cursor_execute", instrumentation)
    try:
        with spans.start("command"):
            catch_up(projection, shop.config)
    finally:
        event.remove(Engine, "before_cursor_execute", instrumentation)
    batches = spans.named("process")
    assert len({batch.context.trace_id for batch in batches}) == len(batches) >= 2
    assert [batch.parent for batch in batches] == [None] * len(batches)
    assert batches[0].attributes["messaging.consumer.group.name"].startswith(app)
    assert [span.parent for span in spans.named("statement")] == [b.context for b in batches]
    assert len(statements) > len(batches)
