"""``python -m benchmarks.workers``: what `concurrency` gains, and what isolation costs."""

import argparse
import asyncio
import tempfile
import time
import uuid
import zlib
from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any

from sqlalchemy import text
from sqlalchemy.ext.asyncio import AsyncConnection

from benchmarks.drain import measure_relay
from benchmarks.setting import TAG, open_setting
from bridge.config import Config, load_config
from bridge.logs import configure_logging
from bridge.projections import Event, Projection, SqlStore
from tests.projections.stores.databases import run_sql
from tests.services import resolve_mysql

__all__: list[str] = []

_WORKERS = 3
_ROWS = 60_000
_SHARED_ROWS = 20
_READ = text("SELECT n FROM totals WHERE id = :id")
_WRITE = text("UPDATE totals SET n = :n WHERE id = :id")


def main() -> None:
    """Publish a backlog, apply parts of it with pairs of settings in turn, and print ratios."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.workers", description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=3, help="of each measurement")
    options = parser.parse_args()
    configure_logging("error")
    with (
        tempfile.TemporaryDirectory() as folder,
        open_setting(Path(folder)) as setting,
        resolve_mysql("mariadb").start() as mariadb,
    ):
        path = setting.write_config(topics={"partitions": _WORKERS})
        setting.fill(_ROWS)
        measure_relay(setting, _ROWS, path)
        config = load_config(path, {})
        slow = partial(_slow_rate, config, options.seconds, setting.url)
        _compare("concurrency 32 / 1", partial(slow, 32), partial(slow, 1), options.rounds)
        for name, url in (("PostgreSQL", setting.url), ("MariaDB", mariadb.create_database())):
            run_sql(url, "CREATE TABLE totals (id integer PRIMARY KEY, n bigint NOT NULL)")
            ids = ", ".join(f"({n}, 0)" for n in range(_SHARED_ROWS * _WORKERS))
            run_sql(url, f"INSERT INTO totals VALUES {ids}")
            for rows in ("own", "shared"):
                rate = partial(_isolated_rate, config, options.seconds, url, rows)
                label = f"{name}, {rows} rows: default / READ COMMITTED"
                _compare(
                    label, partial(rate, None), partial(rate, "READ COMMITTED"), options.rounds
                )


def _compare(label: str, one: Callable[[], float], other: Callable[[], float], rounds: int) -> None:
    pairs = [(one(), other()) for _ in range(rounds)]
    ratios = [a / b for a, b in pairs]
    rates = " / ".join(f"{median(side):,.0f}" for side in zip(*pairs, strict=True))
    spread = f"{min(ratios):.2f} to {max(ratios):.2f}"
    print(f"{label}: {median(ratios):.2f} ({spread}); {rates} events/s", flush=True)


def _slow_rate(config: Config, seconds: float, url: str, concurrency: int) -> float:
    at_work: dict[int, int] = {}

    async def handler(event: Event) -> None:
        at_work[0] = event.partition
        await asyncio.sleep(0.02)

    projection = Projection(
        _name(), [TAG], handler, SqlStore(url), "at_least_once", concurrency=concurrency
    )
    return asyncio.run(_rate(config, seconds, [projection], at_work))


def _isolated_rate(config: Config, seconds: float, url: str, rows: str, level: Any) -> float:
    at_work: dict[int, int] = {}

    async def handler(worker: int, event: Event, tx: AsyncConnection) -> None:
        at_work[worker] = event.partition
        row = zlib.crc32(event.persistence_id.encode()) % _SHARED_ROWS
        key = {"id": row + (event.partition * _SHARED_ROWS if rows == "own" else 0)}
        found = await tx.scalar(_READ, key)
        await asyncio.sleep(0.002)  # as for a database across a network
        await tx.execute(_WRITE, key | {"n": found + 1})

    name = _name()
    workers = [
        Projection(name, [TAG], partial(handler, worker), SqlStore(url, isolation_level=level))
        for worker in range(_WORKERS)
    ]
    return asyncio.run(_rate(config, seconds, workers, at_work))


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
    main()
