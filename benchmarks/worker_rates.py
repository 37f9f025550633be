"""Measures the rate of a projection's workers. As a script, it also runs on a released version."""

import asyncio
import sys
import time
import uuid
import zlib
from collections.abc import Sequence
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path
from typing import Any

from sqlalchemy import text
from sqlalchemy.ext.asyncio import AsyncConnection

from bridge.config import Config, load_config
from bridge.projections import Event, Projection, SqlStore

__all__ = ["ROWS_PER_PARTITION", "slow_rate", "write_back_rate"]

ROWS_PER_PARTITION = 20
_READ = text("SELECT n FROM totals WHERE id = :id")
_WRITE = text("UPDATE totals SET n = :n WHERE id = :id")


def slow_rate(config: Config, tag: str, seconds: float, url: str, concurrency: int) -> float:
    """Return the events per second of an ``at_least_once`` handler that waits 20 ms."""
    at_work: dict[int, int] = {}

    async def handler(event: Event) -> None:
        at_work[0] = event.partition
        await asyncio.sleep(0.02)

    projection = Projection(
        _name(), [tag], handler, SqlStore(url), "at_least_once", concurrency=concurrency
    )
    return asyncio.run(_rate(config, seconds, [projection], at_work))


def write_back_rate(
    config: Config, tag: str, seconds: float, url: str, workers: int, wait_s: float, **options: Any
) -> float:
    """Return the events per second of a handler that reads a row, waits, and writes it back."""
    at_work: dict[int, int] = {}

    async def handler(worker: int, event: Event, tx: AsyncConnection) -> None:
        at_work[worker] = event.partition
        row = zlib.crc32(event.persistence_id.encode()) % ROWS_PER_PARTITION
        key = {"id": row + event.partition * ROWS_PER_PARTITION}
        found = await tx.scalar(_READ, key)
        await asyncio.sleep(wait_s)
        await tx.execute(_WRITE, key | {"n": found + 1})

    name = _name()
    projections = [
        Projection(name, [tag], partial(handler, worker), SqlStore(url), **options)
        for worker in range(workers)
    ]
    return asyncio.run(_rate(config, seconds, projections, at_work))


async def _rate(
    config: Config, seconds: float, workers: Sequence[Projection], at_work: dict[int, int]
) -> float:
    """Return the committed events per second, from a commit after all workers have begun."""

    async def after_a_commit() -> tuple[float, int]:
        offsets: list[int] = []
        while len(set(offsets)) < 2:
            stored = await workers[0].store.stored(workers[0].name)
            offsets.append(sum(one.next_offset for one in stored.values()))
            await asyncio.sleep(0.02)
        return time.monotonic(), offsets[-1]

    async with AsyncExitStack() as running:
        for worker in workers:
            await running.enter_async_context(worker.running(config))
        while len(set(at_work.values())) < len(workers):
            await asyncio.sleep(0.05)
        await asyncio.sleep(1)  # batches start small
        began_s, before = await after_a_commit()
        await asyncio.sleep(seconds)
        ended_s, after = await after_a_commit()
    return (after - before) / (ended_s - began_s)


def _name() -> str:
    return f"workers-{uuid.uuid4().hex}"


if __name__ == "__main__":
    path, tag, seconds, url, size = sys.argv[1:]
    config = load_config(Path(path), {})
    print(write_back_rate(config, tag, float(seconds), url, 1, 0, batch_max_records=int(size)))
