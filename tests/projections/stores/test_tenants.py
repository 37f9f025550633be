"""A handler's schema and role do not reach the store's statements, and stay as it has set them."""

import asyncio
from dataclasses import replace

import pytest
from sqlalchemy import Column, Integer, MetaData, Table, make_url
from sqlalchemy.ext.asyncio import create_async_engine

from bridge.core.projection.offsets import PartitionKey
from bridge.projections import Projection, SqlStore
from bridge.projections.stores.base import opened
from bridge.projections.stores.tables import ProjectionTables
from tests.projections.handlers.test_handlers import ALL, BAD, TOPIC, new_applier, new_record
from tests.projections.stores.databases import SERVERS, async_url, run_sql, sync_engine, url_of

APPLIED = Table("applied", MetaData(), Column("n", Integer))


class Tenant:
    """A schema with the read model and a copy of bridge's tables, and a role for only the first."""

    def __init__(self, url):
        self.url, self.name = url, f"{make_url(url).database}_tenant"
        self.on_postgresql = url.startswith("postgresql")
        name = self.name
        run_sql(url, f"CREATE SCHEMA {name}")
        ProjectionTables(name).metadata.create_all(sync_engine(url))
        for statement in (
            f"CREATE TABLE {name}.applied (n integer)",
            f"CREATE ROLE {name}",
            f"GRANT INSERT ON {name}.applied TO {name}",
            f"GRANT USAGE ON SCHEMA {name} TO {name}" if self.on_postgresql else "DO 0",
        ):
            run_sql(url, statement)
        if not self.on_postgresql:
            self.url = self._user_whose_privileges_are_a_role()

    def entering(self, scope=""):
        if self.on_postgresql:
            return [f"SET {scope} ROLE {self.name}", f"SET {scope} search_path = {self.name}"]
        return [f"SET ROLE {self.name}", f"USE {self.name}"]

    def require_applied(self, url, numbers):
        assert run_sql(url, f"SELECT n FROM {self.name}.applied ORDER BY n") == [
            (n,) for n in numbers
        ]
        assert run_sql(url, f"SELECT * FROM {self.name}.bridge_projection_offsets") == []
        assert run_sql(url, "SELECT SUM(next_offset) FROM bridge_projection_offsets") == [(11,)]

    def _user_whose_privileges_are_a_role(self):
        url, user, role = make_url(self.url), f"{self.name}_u", f"{self.name}_r"
        is_mariadb = "MariaDB" in run_sql(self.url, "SELECT VERSION()")[0][0]
        for statement in (
            f"CREATE USER {user}",
            f"CREATE ROLE {role}",
            f"GRANT ALL ON {url.database}.* TO {role}",
            f"GRANT INSERT ON {self.name}.applied TO {role}",
            *(f"GRANT {one} TO {user}" for one in (role, self.name)),
            f"SET DEFAULT ROLE {role} {'FOR' if is_mariadb else 'TO'} {user}",
        ):
            run_sql(self.url, statement)
        return url.set(username=user).render_as_string()


async def work_beside_a_peer(handler, store, **options):
    """Apply ten events in small batches, while another worker's partition has an offset."""
    options = {"attempts": 1, "batch_max_records": 3, "on_error": "dead_letter", **options}
    applier = new_applier(Projection("totals", ["orders"], handler, store, **options))
    applier._has_peers = lambda: True
    async with opened(store):
        await store.claim(PartitionKey("totals", TOPIC, 1), "id", 1)
        for _ in range(100):
            claim = await store.claim(PartitionKey("totals", TOPIC, 0), "id", 0)
            if not (records := [new_record(n, 0) for n in ALL[claim.next_offset :]]):
                return
            await applier.apply(claim, records)
    pytest.fail("the projection loops")


@pytest.fixture(params=SERVERS)
def url(request):
    return url_of(request, request.param)


@pytest.mark.parametrize("way", ["SESSION", "LOCAL", "schema_translate_map"])
def test_each_event_is_applied_once_or_is_a_dead_letter(url, way):
    tenant = Tenant(url)

    def handler(event, tx):
        if way == "schema_translate_map":
            tx.execution_options(schema_translate_map={None: tenant.name})
        else:
            for statement in tenant.entering(way):
                tx.exec_driver_sql(statement)
        tx.execute(APPLIED.insert(), {"n": event.sequence_nr})
        assert event.sequence_nr != BAD

    asyncio.run(work_beside_a_peer(handler, SqlStore(tenant.url)))
    tenant.require_applied(url, ALL[: BAD - 1])
    assert len(run_sql(url, "SELECT * FROM bridge_projection_dead_letters")) == len(ALL[BAD - 1 :])


def test_a_handler_keeps_what_it_has_set_for_its_connection(url):
    tenant = Tenant(url)

    def handler(event, tx):
        if tx.info.setdefault("entered at", event.sequence_nr) == event.sequence_nr:
            for statement in tenant.entering():
                tx.exec_driver_sql(statement)
        tx.execute(APPLIED.insert(), {"n": event.sequence_nr})

    asyncio.run(work_beside_a_peer(handler, SqlStore(tenant.url)))
    tenant.require_applied(url, ALL)


def test_an_at_least_once_handler_may_leave_its_settings_in_the_stores_pool(url):
    tenant = Tenant(url)

    async def main():
        engine = create_async_engine(async_url(tenant.url), pool_size=1, max_overflow=0)
        async with SqlStore(engine) as store:
            claim = await store.claim(PartitionKey("totals", TOPIC, 0), "id", 0)
            async with engine.begin() as connection:
                for statement in tenant.entering():
                    await connection.exec_driver_sql(statement)
            async with store.advance(replace(claim, in_turn=False), 11, ()):
                pass
        for opened_later in (store, SqlStore(engine)):
            async with opened_later:
                assert (await opened_later.stored("totals"))[TOPIC, 0].next_offset == 11
        await engine.dispose()

    asyncio.run(main())
    tenant.require_applied(url, [])


@pytest.mark.parametrize("failing", [None, BAD])
def test_the_application_gets_its_connection_back_as_it_was(url, failing):
    tenant = Tenant(url)

    def handler(event, tx):
        for statement in tenant.entering("LOCAL"):
            tx.exec_driver_sql(statement)
        assert event.sequence_nr != failing

    async def main():
        engine = create_async_engine(async_url(tenant.url), pool_size=1, max_overflow=0)
        await work_beside_a_peer(handler, SqlStore(engine))
        async with engine.connect() as connection:
            rows = await connection.exec_driver_sql("SELECT * FROM bridge_projection_offsets")
        await engine.dispose()
        assert len(rows.all()) == 2

    asyncio.run(main())


def test_a_plain_set_does_not_reach_the_application(url):
    change, show = "SET time_zone = '+05:00'", "SELECT @@time_zone"
    if url.startswith("postgresql"):
        change, show = "SET work_mem = '5MB'", "SHOW work_mem"

    async def main():
        engine = create_async_engine(async_url(url), pool_size=1, max_overflow=0)
        await work_beside_a_peer(lambda _, tx: tx.exec_driver_sql(change), SqlStore(engine))
        async with engine.connect() as connection:
            found = (await connection.exec_driver_sql(show)).all()
        await engine.dispose()
        return found

    assert asyncio.run(main()) == run_sql(url, show)
