"""Two projections that can lose each other's updates get a warning, whose hint works."""

import asyncio
import re

import pytest

from bridge.core.projection.offsets import PartitionKey
from bridge.projections import Projection, SqlStore
from bridge.projections.stores.base import opened
from tests.logs.capture import capture_logs
from tests.projections.handlers.test_handlers import ALL, TOPIC, new_applier, new_record
from tests.projections.stores.databases import SERVERS, run_sql, url_of


def warnings_of(handler, new_store, names=("billed", "placed")):
    """Let projections apply ten events each, side by side."""

    async def work(name):
        store, key = new_store(), PartitionKey(name, TOPIC, 0)
        applier = new_applier(Projection(name, ["orders"], handler, store))
        async with opened(store):
            while (claim := await store.claim(key, "id", 0)).next_offset < len(ALL):
                await applier.apply(claim, [new_record(n, 0) for n in ALL[claim.next_offset :]])

    async def main():
        await asyncio.gather(*map(work, names))

    with capture_logs() as logs:
        asyncio.run(main())
    return [line for line in logs if line["event"] == "table_shared"]


def _counting(table):
    def handler(_event, tx):
        count = tx.exec_driver_sql(f"SELECT n FROM {table}").scalar()
        tx.exec_driver_sql(f"UPDATE {table} SET n = {count + 1}")

    return handler


@pytest.fixture(params=SERVERS[1:])
def url(request):
    url = url_of(request, request.param)
    for table in ("totals", "isolated"):
        run_sql(url, f"CREATE TABLE {table} AS SELECT 0 AS n")
    return url


def test_the_warning_comes_once_and_its_hint_ends_both_it_and_the_loss(url):
    [warning] = warnings_of(_counting("totals"), lambda: SqlStore(url))
    assert (warning["table"], warning["projections"]) == ("totals", ["billed", "placed"])
    level = re.search("isolation_level='(.*)'", warning["hint"])[1]
    assert not warnings_of(
        _counting("isolated"), lambda: SqlStore(url, isolation_level=level), "ab"
    )
    assert run_sql(url, "SELECT n FROM isolated") == [(20,)]


def test_inserts_and_a_lone_projection_are_quiet(url):
    def insert(_event, tx):
        tx.exec_driver_sql("INSERT INTO totals VALUES (1)")

    assert not warnings_of(insert, lambda: SqlStore(url))
    assert not warnings_of(_counting("isolated"), lambda: SqlStore(url), ["alone"])
