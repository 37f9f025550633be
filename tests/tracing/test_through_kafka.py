"""One trace runs through PostgreSQL, a relay process and Kafka."""

import asyncio

from bridge.config import load_config
from bridge.projections import MemoryStore, Projection
from bridge.writer import Event, append
from tests.ops.shop import Shop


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
