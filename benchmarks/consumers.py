"""Consumers that build the same read model: projections, and the loops they are measured against.

Each parses every payload and upserts one row per event, and commits up to 500 events together with
their offsets. Each runs as a process of its own (``python -m benchmarks.consumers``).
"""

import asyncio
import json
import sys
import time
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import psycopg
from aiokafka import AIOKafkaConsumer
from sqlalchemy import Connection, create_engine, text
from sqlalchemy.ext.asyncio import AsyncConnection, create_async_engine

from benchmarks.setting import JOURNAL, TAG
from benchmarks.usage import peak_mb
from bridge.config import Config, load_config
from bridge.drivers.urls import sqlalchemy_url
from bridge.kafka.factory import kafka_settings, topic_names
from bridge.logs import configure_logging
from bridge.projections import Event, Projection, SqlStore
from bridge.relay.process.memory_tuning import tune_gc

__all__ = ["CONSUMERS", "TABLE"]

TABLE = """
CREATE TABLE model.orders (id text PRIMARY KEY, customer text NOT NULL, events bigint NOT NULL);
CREATE TABLE model.offsets (topic text, part int, next bigint NOT NULL, PRIMARY KEY (topic, part))
"""
_UPSERT = (
    "INSERT INTO model.orders VALUES (%(id)s, %(customer)s, 1) "
    "ON CONFLICT (id) DO UPDATE SET customer = excluded.customer, events = orders.events + 1"
)
_UPSERT_TEXT = text(_UPSERT % {"id": ":id", "customer": ":customer"})
_STORE_OFFSET = (
    "INSERT INTO model.offsets VALUES (%s, %s, %s) "
    "ON CONFLICT (topic, part) DO UPDATE SET next = excluded.next"
)
_BATCH = 500

_Rows = list[dict[str, str]]
_Offsets = list[tuple[str, int, int]]


class _Meter:
    """Counts events, and measures from the first one, so that start-up is left out."""

    def __init__(self, events: int) -> None:
        self._events = events
        self._counted = 0
        self._began_s = self.cpu_s = 0.0
        self.peaks_mb: list[float] = []
        self.done = asyncio.Event()

    def count(self, events: int, loop: asyncio.AbstractEventLoop | None = None) -> None:
        """Count events; a caller on another thread passes the event loop."""
        self._began_s = self._began_s or time.process_time()
        self._counted += events
        if self._counted * 10 >= self._events * (len(self.peaks_mb) + 1):
            self.peaks_mb.append(peak_mb())
        if self._counted >= self._events:
            self.cpu_s = time.process_time() - self._began_s
            if loop is None:
                self.done.set()
            else:
                loop.call_soon_threadsafe(self.done.set)


async def _batches(config: Config, meter: _Meter) -> AsyncIterator[tuple[_Rows, _Offsets]]:
    """Yield the rows and next offsets of each fetch."""
    consumer = AIOKafkaConsumer(
        topic_names(config, JOURNAL).of_tag(TAG),
        bootstrap_servers=kafka_settings(config).addresses,
        group_id=uuid.uuid4().hex,
        isolation_level="read_committed",
        enable_auto_commit=False,
        auto_offset_reset="earliest",
    )
    async with consumer:
        while not meter.done.is_set():
            if fetched := await consumer.getmany(timeout_ms=100, max_records=_BATCH):
                rows = [
                    {"id": record.key.decode(), "customer": json.loads(record.value)["customer"]}
                    for records in fetched.values()
                    for record in records
                ]
                meter.count(0)
                yield rows, [(*tp, records[-1].offset + 1) for tp, records in fetched.items()]
                meter.count(len(rows))  # afterwards, or the last batch would not be measured


async def _psycopg_loop(config: Config, url: str, meter: _Meter, *, many: bool) -> None:
    async with await psycopg.AsyncConnection.connect(url) as connection:
        cursor = connection.cursor()
        async for rows, offsets in _batches(config, meter):
            if many:
                await cursor.executemany(_UPSERT, rows)
            else:
                for row in rows:
                    await cursor.execute(_UPSERT, row)
            await cursor.executemany(_STORE_OFFSET, offsets)
            await connection.commit()


async def _sqlalchemy_loop(config: Config, url: str, meter: _Meter, *, many: bool) -> None:
    engine = create_async_engine(
        sqlalchemy_url(url, "the URL").set(drivername="postgresql+psycopg")
    )
    async for rows, offsets in _batches(config, meter):
        async with engine.begin() as tx:
            if many:
                await tx.execute(_UPSERT_TEXT, rows)
            else:
                for row in rows:
                    await tx.execute(_UPSERT_TEXT, row)
            await tx.exec_driver_sql(_STORE_OFFSET, offsets)
    await engine.dispose()


async def _synchronous_loop(config: Config, url: str, meter: _Meter) -> None:
    engine = create_engine(sqlalchemy_url(url, "the URL").set(drivername="postgresql+psycopg"))
    async for rows, offsets in _batches(config, meter):
        with engine.begin() as tx:
            for row in rows:
                tx.execute(_UPSERT_TEXT, row)
            tx.exec_driver_sql(_STORE_OFFSET, offsets)
    engine.dispose()


async def _by_plain_function(config: Config, url: str, meter: _Meter) -> None:
    loop = asyncio.get_running_loop()

    def handler(event: Event, tx: Connection) -> None:
        meter.count(1, loop)
        row = {"id": event.persistence_id, "customer": event.json()["customer"]}
        tx.execute(_UPSERT_TEXT, row)

    await _projection(config, url, meter, handler=handler)


async def _by_event(config: Config, url: str, meter: _Meter) -> None:
    async def handler(event: Event, tx: AsyncConnection) -> None:
        meter.count(1)
        row = {"id": event.persistence_id, "customer": event.json()["customer"]}
        await tx.execute(_UPSERT_TEXT, row)

    await _projection(config, url, meter, handler=handler)


async def _by_event_on_driver(config: Config, url: str, meter: _Meter) -> None:
    async def handler(event: Event, tx: AsyncConnection) -> None:
        meter.count(1)
        row = {"id": event.persistence_id, "customer": event.json()["customer"]}
        connection: Any = tx.sync_connection
        await connection.connection.driver_connection.execute(_UPSERT, row)

    await _projection(config, url, meter, handler=handler)


async def _by_batch(config: Config, url: str, meter: _Meter) -> None:
    async def batch_handler(events: Sequence[Event], tx: AsyncConnection) -> None:
        meter.count(0)
        rows = [{"id": e.persistence_id, "customer": e.json()["customer"]} for e in events]
        await tx.execute(_UPSERT_TEXT, rows)
        meter.count(len(events))

    await _projection(config, url, meter, batch_handler=batch_handler)


async def _projection(config: Config, url: str, meter: _Meter, **handler: Any) -> None:
    store = SqlStore(url, schema="model")
    name = f"orders-{uuid.uuid4().hex}"
    projection = Projection(name, tags=[TAG], store=store, batch_max_records=_BATCH, **handler)
    async with projection.running(config):
        await meter.done.wait()


CONSUMERS: dict[str, Callable[[Config, str, _Meter], Awaitable[None]]] = {
    "executemany": partial(_psycopg_loop, many=True),
    "sqlalchemy-executemany": partial(_sqlalchemy_loop, many=True),
    "batch_handler": _by_batch,
    "execute": partial(_psycopg_loop, many=False),
    "sqlalchemy-execute": partial(_sqlalchemy_loop, many=False),
    "handler": _by_event,
    "handler-on-driver": _by_event_on_driver,
    "sqlalchemy-synchronous": _synchronous_loop,
    "plain-handler": _by_plain_function,
}


async def _main() -> None:
    name, path, url, events = sys.argv[1:]
    configure_logging("warning")
    tune_gc()  # as `bridge project` does; the loops get it too
    meter = _Meter(int(events))
    await CONSUMERS[name](load_config(Path(path), {}), url, meter)
    print(json.dumps({"cpu_s": meter.cpu_s, "peaks_mb": meter.peaks_mb}))


if __name__ == "__main__":
    asyncio.run(_main())
