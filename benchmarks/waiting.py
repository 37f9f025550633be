"""``python -m benchmarks.waiting``: what requests in `wait_for` cost a worker in their process."""

import argparse
import asyncio
import tempfile
import time
import uuid
from itertools import count
from pathlib import Path
from statistics import median
from typing import NamedTuple

from sqlalchemy import event, text
from sqlalchemy.ext.asyncio import AsyncConnection, create_async_engine

from benchmarks.drain import measure_relay
from benchmarks.setting import TAG, open_setting
from bridge.config import Config, load_config
from bridge.logs import configure_logging
from bridge.projections import Event, Projection, SqlStore
from tests.projections.stores.databases import async_url, run_sql

__all__: list[str] = []

_WAITERS = (0, 1, 1_000)
_ROWS = 60_000
_INSERT = text("INSERT INTO seen VALUES (:id)")


class _Rates(NamedTuple):
    events: float
    polls: float


def main() -> None:
    """Apply parts of a backlog with each number of waiters in turn, and print ratios."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.waiting", description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=4, help="of each measurement")
    options = parser.parse_args()
    configure_logging("error")
    with tempfile.TemporaryDirectory() as folder, open_setting(Path(folder)) as setting:
        path = setting.write_config()
        setting.fill(_ROWS)
        measure_relay(setting, _ROWS, path)
        run_sql(setting.url, "CREATE TABLE seen (id text)")
        config = load_config(path, {})
        rounds = [
            {
                waiters: asyncio.run(_measure(config, setting.url, waiters, options.seconds))
                for waiters in (_WAITERS[::-1] if number % 2 else _WAITERS)
            }
            for number in range(options.rounds)
        ]
    for waiters in _WAITERS:
        ratios = [one[waiters].events / one[0].events for one in rounds]
        events, polls = map(median, zip(*(one[waiters] for one in rounds), strict=True))
        print(
            f"{waiters:,} waiting: {events:,.0f} events/s, {median(ratios):.2f} of that without "
            f"({min(ratios):.2f} to {max(ratios):.2f}); {polls:.1f} polls/s"
        )


async def _measure(config: Config, url: str, waiters: int, seconds: float) -> _Rates:
    """Each request waits for another entity, and times out at the end."""
    applied: list[str] = []
    polls, engine = count(), create_async_engine(async_url(url))

    @event.listens_for(engine.sync_engine, "before_cursor_execute")
    def count_poll(_connection: object, _cursor: object, statement: str, *_: object) -> None:
        if statement.startswith("SELECT DISTINCT bridge_projection_offsets.topic"):
            next(polls)

    async def handler(one: Event, tx: AsyncConnection) -> None:
        await tx.execute(_INSERT, {"id": one.persistence_id})
        applied.append(one.persistence_id)

    projection = Projection(f"waiting-{uuid.uuid4().hex}", [TAG], handler, SqlStore(engine))
    async with projection.running(config):
        while len(applied) < 2 * max(_WAITERS):  # batches start small
            await asyncio.sleep(0.05)
        ids = [*set(applied), *(f"new-{n}" for n in range(waiters))][:waiters]
        began_s, before, polls_before = time.monotonic(), len(applied), next(polls) + 1
        waits = (projection.wait_for(one, _ROWS + 1, seconds) for one in ids)
        await asyncio.gather(asyncio.sleep(seconds), *waits, return_exceptions=True)
        took_s = time.monotonic() - began_s
        rates = _Rates((len(applied) - before) / took_s, (next(polls) - polls_before) / took_s)
    await engine.dispose()
    return rates


if __name__ == "__main__":
    main()
