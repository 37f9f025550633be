"""A projection resumes from the offset tables that the released code wrote."""

import asyncio
import os
import sqlite3
import subprocess
import sys
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from bridge.core.projection.offsets import PartitionKey
from bridge.errors import OperatorError
from bridge.projections import Projection, SqlStore
from bridge.projections.worker.loop import require_same_tags
from tests.projections.handlers.test_handlers import TOPIC, Model, apply, new_applier, new_record
from tests.projections.shop import Shop, catch_up, numbers
from tests.projections.stores.databases import url_of

_RELEASED_WORKER = """
import asyncio, sys
from sqlalchemy import text
from bridge.config import Config
from bridge.projections import Projection, SqlStore

async def apply(event, tx):
    await tx.execute(text("INSERT INTO applied VALUES (:n)"), {"n": event.sequence_nr})

async def main(url, app, servers):
    journals = {"orders": {"url": "sqlite:////unused.db", "layout": "bridge"}}
    config = {"app": app, "kafka": {"bootstrap_servers": servers}, "journals": journals}
    projection = Projection("totals", ["orders"], apply, SqlStore(url))
    async with projection.running(Config.model_validate(config)) as running:
        await running.until_caught_up()

asyncio.run(main(*sys.argv[1:]))
"""


def test_recorded_tables_adopt_the_tags_and_resume(tmp_path):
    file = tmp_path / "model.db"
    with closing(sqlite3.connect(file)) as database:
        database.executescript(Path(__file__).with_name("projection_offsets.sql").read_text())
    model = Model(f"sqlite:///{file}")
    released_schema = model.run("SELECT sql FROM sqlite_master")
    store = SqlStore(model.url)
    projection = Projection("totals", ["orders"], apply, store)
    records = [new_record(number, 0, late=number == 3) for number in (5, 3, 6, 7)]

    async def resume():
        async with store:
            await require_same_tags(projection, {"orders": [TOPIC]})
            with pytest.raises(OperatorError, match=r"has offsets for the tags \['orders'\]"):
                await require_same_tags(projection, {"bills": ["shop.bills"]})
            await projection.wait_for("anna", 5, tags=["orders"])
            claim = await store.claim(PartitionKey("totals", TOPIC, 0), "id", 0)
            assert (claim.epoch, claim.next_offset) == (2, 5)
            following = [r._replace(offset=offset) for offset, r in enumerate(records, start=5)]
            await new_applier(projection).apply(claim, following)

    asyncio.run(resume())
    assert model.applied() == [6, 7]
    assert set(released_schema) < set(model.run("SELECT sql FROM sqlite_master"))


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["sqlite", "psycopg"])
def test_the_released_code_and_this_one_take_turns(kind, released, kafka, app, tmp_path, request):
    model, shop = Model(url_of(request, kind)), Shop(kafka.bootstrap_servers, app, tmp_path)
    projection = Projection("totals", ["orders"], apply, SqlStore(model.url))

    def run_released():
        command = [sys.executable, "-c", _RELEASED_WORKER, model.url, app, kafka.bootstrap_servers]
        subprocess.run(command, check=True, cwd=released, env={"PATH": os.environ["PATH"]})

    shop.publish(numbers("anna", 1, 10))
    run_released()
    assert model.applied() == list(range(1, 11))
    shop.publish(numbers("anna", 8, 20))
    catch_up(projection, shop.config)
    assert model.applied() == list(range(1, 21))
    with pytest.raises(OperatorError, match="has offsets for the tags"):
        catch_up(replace(projection, tags=["orders", "bills"]), shop.config)
    shop.publish(numbers("anna", 18, 30))
    run_released()
    assert model.applied() == list(range(1, 31))
