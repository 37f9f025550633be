"""A projection resumes from the offset tables that the released code wrote."""

import asyncio
import os
import sqlite3
import subprocess
import sys
from contextlib import closing
from dataclasses import replace
from itertools import product
from pathlib import Path

import pytest
from sqlalchemy import make_url

from bridge.core.projection.offsets import PartitionKey
from bridge.errors import OperatorError, SetupError
from bridge.ops.projection.status import projection_status
from bridge.ops.projection.topics import SubscribedTopics
from bridge.projections import Projection, SqlStore
from bridge.projections.repairs import Repairs
from bridge.projections.stores.control import entity_of
from bridge.projections.worker.loop import require_same_tags
from tests.projections.handlers.test_handlers import TOPIC, Model, apply, new_applier, new_record
from tests.projections.shop import Shop, catch_up, numbers
from tests.projections.stores.databases import url_of
from tests.waiting import wait_until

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
_FAILS_AT_4 = _RELEASED_WORKER.replace(
    "    await tx.", "    1 / (event.sequence_nr - 4)\n    await tx."
).replace("SqlStore(url)", 'SqlStore(url), attempts=1, on_error="dead_letter"')

_COLUMNS = (
    "SELECT t.name || ' ' || c.name || ' ' || c.type || c.pk "
    "FROM sqlite_master t, pragma_table_info(t.name) c"
)

_WITH_DEAD_LETTERS = list(
    product(["sqlite", "psycopg", "mariadb"], ["0.2.0", "0.3.0", "0.4.0", "1.0.0", "1.1.0"])
)
"""Version 0.1.0 has neither dead letters nor read models in MariaDB."""


def _cases(in_ci, others):
    """Run a test for pairs of a database and a release, of which `others` are slow."""
    marks = dict.fromkeys(others, pytest.mark.slow) | dict.fromkeys(in_ci, ())
    cases = [pytest.param(*case, marks=mark) for case, mark in marks.items()]
    return pytest.mark.parametrize(("kind", "released"), cases, indirect=["released"])


def _start(code, model, shop, script=_RELEASED_WORKER):
    arguments = [model.url, shop.config.app, shop.bootstrap_servers]
    command = [sys.executable, "-c", script, *arguments]
    return subprocess.Popen(command, cwd=code, env={"PATH": os.environ["PATH"]})


def test_recorded_tables_adopt_the_tags_and_resume(tmp_path):
    file = tmp_path / "model.db"
    with closing(sqlite3.connect(file)) as database:
        database.executescript(Path(__file__).with_name("projection_offsets.sql").read_text())
    model = Model(f"sqlite:///{file}")
    released_schema = model.run(_COLUMNS)
    store = SqlStore(model.url)
    projection = Projection("totals", ["orders"], apply, store)
    records = [new_record(number, 0, late=number == 3) for number in (5, 3, 6, 7)]

    async def resume():
        async with store:
            await require_same_tags(projection, {"orders": [TOPIC]})
            with pytest.raises(OperatorError, match="has offsets for the tags orders,"):
                await require_same_tags(projection, {"bills": ["shop.bills"]})
            await projection.wait_for("anna", 5, tags=["orders"])
            claim = await store.claim(PartitionKey("totals", TOPIC, 0), "id", 0)
            assert (claim.epoch, claim.next_offset) == (2, 5)
            following = [r._replace(offset=offset) for offset, r in enumerate(records, start=5)]
            await new_applier(projection).apply(claim, following)

    asyncio.run(resume())
    assert model.applied() == [6, 7]
    assert set(released_schema) < set(model.run(_COLUMNS))


@_cases(
    in_ci=[("psycopg", "0.1.0"), ("sqlite", "0.2.0"), ("mariadb", "1.1.0")],
    others=[("sqlite", "0.1.0"), *_WITH_DEAD_LETTERS],
)
def test_this_code_continues_after_the_released_one(kind, released, kafka, app, tmp_path, request):
    model, shop = Model(url_of(request, kind)), Shop(kafka.bootstrap_servers, app, tmp_path)
    projection = Projection("totals", ["orders"], apply, SqlStore(model.url))
    shop.publish(numbers("anna", 1, 10))
    assert _start(released, model, shop).wait() == 0
    assert model.applied() == list(range(1, 11))
    shop.publish(numbers("anna", 8, 20))
    catch_up(projection, shop.config)
    assert model.applied() == list(range(1, 21))
    with pytest.raises(OperatorError, match="has offsets for the tags"):
        catch_up(replace(projection, tags=["orders", "bills"]), shop.config)


@_cases(
    in_ci=[("mariadb", "0.2.0"), ("psycopg", "0.4.0"), ("sqlite", "1.1.0")],
    others=_WITH_DEAD_LETTERS,
)
def test_released_dead_letters_hold_their_entity_and_are_retried(
    kind, released, kafka, app, tmp_path, request
):
    model, shop = Model(url_of(request, kind)), Shop(kafka.bootstrap_servers, app, tmp_path)
    shop.publish(numbers("anna", 1, 6))
    assert _start(released, model, shop, _FAILS_AT_4).wait() == 0
    shop.publish(numbers("anna", 5, 9))
    projection = Projection("totals", ["orders"], apply, SqlStore(model.url))
    catch_up(projection, shop.config)
    assert model.applied() == [1, 2, 3]

    async def retry():
        async with projection.store:
            repairs = Repairs(projection, "ada")
            [(first, _)] = await repairs.control.waiting("totals")
            assert first.error.startswith("ZeroDivisionError")
            assert await repairs.retry(entity_of(first.event)) == (6, None)

    asyncio.run(retry())
    assert model.run("SELECT n FROM applied") == list(range(1, 10))


@_cases(in_ci=[("psycopg", "1.1.0"), ("mariadb", "1.1.0")], others=[])
def test_a_role_that_may_not_migrate_can_wait_and_gets_a_remedy(
    kind, released, kafka, app, tmp_path, request
):
    model, shop = Model(url_of(request, kind)), Shop(kafka.bootstrap_servers, app, tmp_path)
    shop.publish(numbers("anna", 1, 3))
    assert _start(released, model, shop).wait() == 0
    url = make_url(model.url)
    role, password = f"{url.database}_worker", "" if model.on_mysql else "secret"
    model.run(f"CREATE USER {role}" + ("" if model.on_mysql else f" PASSWORD '{password}'"))
    tables = f"{url.database}.*" if model.on_mysql else "ALL TABLES IN SCHEMA public"
    grant = f"GRANT SELECT, INSERT, UPDATE, DELETE ON {tables} TO {role}"
    model.run(grant)
    store = SqlStore(url.set(username=role, password=password))
    projection = Projection("totals", ["orders"], apply, store)

    async def read():
        async with store:
            await projection.wait_for("anna", 3)
            assert (await projection_status(projection, shop.config))["dead_letters"] == 0

    async def migrate():
        async with SqlStore(url):
            pass

    asyncio.run(read())
    with pytest.raises(SetupError, match="once with the role that owns these tables"):
        catch_up(projection, shop.config)
    asyncio.run(migrate())
    model.run(grant)
    shop.publish(numbers("anna", 4, 5))
    catch_up(projection, shop.config)
    assert model.applied() == [1, 2, 3, 4, 5]


@_cases(in_ci=[("psycopg", "0.3.0")], others=_WITH_DEAD_LETTERS)
def test_a_reset_knows_what_the_released_code_has_applied(
    kind, released, kafka, app, tmp_path, request
):
    model, shop = Model(url_of(request, kind)), Shop(kafka.bootstrap_servers, app, tmp_path)
    flags = []

    async def record(event, _tx):
        flags.append((event.sequence_nr, event.replayed))

    async def reset():
        topics = await asyncio.to_thread(SubscribedTopics, projection, shop.config)
        async with projection.store:
            await Repairs(projection, "ada").reset(topics.by_tag, topics.starts(), keep_rows=True)

    projection = Projection("totals", ["orders"], record, SqlStore(model.url))
    shop.publish(numbers("anna", 1, 5))
    assert _start(released, model, shop, _FAILS_AT_4).wait() == 0
    asyncio.run(reset())
    catch_up(projection, shop.config)
    assert flags == [(1, True), (2, True), (3, True), (4, False), (5, False)]


@pytest.mark.slow
@pytest.mark.parametrize("mysql_product", ["mariadb"])
@pytest.mark.parametrize("released", ["0.2.0"], indirect=True)
@pytest.mark.parametrize("commit", ["XA COMMIT", "COMMIT"], ids=["released code", "this code"])
def test_it_resumes_after_mariadb_has_crashed_in_a_commit(
    commit, released, private_mysql, kafka, app, tmp_path
):
    server = private_mysql({"log-bin": "binlog", "server-id": "1"})
    model, shop = Model(server.create_database()), Shop(kafka.bootstrap_servers, app, tmp_path)
    hold = "SET GLOBAL binlog_commit_wait_count = 100, GLOBAL binlog_commit_wait_usec = 60000000"
    script = _RELEASED_WORKER.replace(
        "    await tx.", f"    await tx.execute(text({hold!r}))\n    await tx."
    )
    shop.publish(numbers("anna", 1, 3))
    worker = _start(released if commit == "XA COMMIT" else Path.cwd(), model, shop, script)
    try:
        held = "SELECT 1 FROM information_schema.processlist WHERE info LIKE %s AND time > 2"
        wait_until(lambda: server.run(held, f"{commit}%"), 120, "the commit is held open")
        server.kill()
    finally:
        worker.kill()
        worker.wait()
    server.start()
    assert len(server.run("XA RECOVER")) == (commit == "XA COMMIT")
    catch_up(Projection("totals", ["orders"], apply, SqlStore(model.url)), shop.config)
    assert model.applied() == [1, 2, 3]
    assert not server.run("XA RECOVER")
    [log, *_] = server.run("SHOW MASTER STATUS")[0]
    assert "XA" not in str(server.run(f"SHOW BINLOG EVENTS IN '{log}'"))  # replicas would stop
