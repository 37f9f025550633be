"""A projection gets each entity's events in order, whichever of its topics hold them."""

import asyncio
import sqlite3
from collections import Counter, defaultdict
from contextlib import AsyncExitStack, closing
from random import Random

from bridge.config import load_config
from bridge.core.projection import merge
from tests.integration.administration import Administrator
from tests.projections.shop import ReadModel, catch_up, soon

_TAGS = ["red", "green", "blue"]


class _Journal:
    """Entities that count from 0, and whose events all have the same time."""

    def __init__(self, stage, **relay):
        self.stage, self.heads, self._rng = stage, Counter(), Random(1)
        stage.configure(topics={"partitions": 2}, relay=relay)
        self.config = load_config(stage.bridge.config, {})

    def publish(self, count, weights=(12, 3, 1)):
        rows = []
        for tag in self._rng.choices(_TAGS, weights, k=count):
            entity = f"e{self._rng.randrange(60)}"
            rows.append((entity, self.heads[entity], tag))
            self.heads[entity] += 1
        with closing(sqlite3.connect(self.stage.file)) as db, db:
            db.executemany("INSERT INTO events VALUES (?, ?, '{}', ?, 1700000000000)", rows)
        self.stage.bridge.run("relay", "--until-caught-up")

    def assert_applied(self, model):
        found = defaultdict(list)
        for entity, number in model.applied():
            found[entity].append(number)
        assert found == {entity: list(range(head)) for entity, head in self.heads.items()}


def test_a_backlog_is_merged_although_one_topic_has_grown(sqlite_stage, database_url, monkeypatch):
    journal, model = _Journal(sqlite_stage, batch_max_records=50), ReadModel(database_url)
    journal.publish(400)
    Administrator(sqlite_stage.servers).add_partitions(f"{sqlite_stage.app}.red", 3)
    sqlite_stage.bridge.run("topics", "accept-partitions")
    journal.publish(400)

    monkeypatch.setattr(merge, "LOOK_AHEAD_BYTES", 30_000)
    catch_up(model.projection(tags=_TAGS, batch_max_records=20, on_error="stop"), journal.config)
    journal.assert_applied(model)


def test_workers_keep_the_order_when_topics_appear_and_partitions_move(sqlite_stage, database_url):
    journal, model = _Journal(sqlite_stage), ReadModel(database_url)

    async def publish(*arguments):
        await asyncio.to_thread(journal.publish, *arguments)

    async def live():
        def running():
            return model.projection(tags=_TAGS, on_error="stop").running(journal.config)

        async with asyncio.timeout(120), running() as first:
            await publish(100, (1, 0, 0))
            await first.until_caught_up()
            await publish(200)
            async with AsyncExitStack() as stack:
                second = await stack.enter_async_context(running())

                async def has_a_lane():
                    return len(second._worker.owned) == len(_TAGS)

                await soon(has_a_lane, "the second worker has one partition of each topic")
                await publish(300)
            await publish(100)
            await first.until_caught_up()

    asyncio.run(live())
    journal.assert_applied(model)
