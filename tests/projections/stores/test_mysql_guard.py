"""On MariaDB and MySQL a batch is a plain transaction, and a handler's commit loses no event."""

import asyncio
from contextlib import closing
from glob import glob
from uuid import uuid4

import pytest

from bridge.errors import OperatorError
from bridge.projections import Projection, SqlStore
from bridge.projections.repairs import Repairs
from bridge.projections.stores.dialects.mysql_guard import ends_transaction
from tests.contracts.offset_store import ANNA, KEY
from tests.contracts.store_control import START, TAGS
from tests.projections.handlers.test_handlers import ALL, BAD, Model, apply, project, then
from tests.projections.stores.databases import SERVERS, url_of
from tests.services.mysql import connect_mysql
from tests.services.ports import reserve_port
from tests.waiting import wait_until

_REMOVE_MARK = (
    "UPDATE bridge_projection_offsets SET topic_id = REPLACE(topic_id, 'committed-early:', '')"
)


@pytest.fixture(params=SERVERS[2:])
def model(request):
    model = Model(url_of(request, request.param))
    model.run("CREATE PROCEDURE commits() COMMIT")
    return model


@pytest.mark.parametrize(
    ("statement", "ends"),
    [
        ("-- done\n # really\n/* a\nb */commit", True),
        ("ROLLBACK WORK", True),
        ("start transaction", True),
        ("SET @@session.autocommit=1", True),
        ("create or replace table t (n int)", True),
        ("ANALYZE LOCAL TABLE t", True),
        ("rollback work to savepoint a", False),
        ("BEGIN NOT ATOMIC SELECT 1; END", False),
        ("CREATE  OR REPLACE TEMPORARY TABLE t (n int)", False),
        ("DROP\nTEMPORARY TABLE t", False),
        ("ANALYZE SELECT 1", False),
        ("CHECKSUM TABLE t", False),
        ("/* commit */ SELECT '*/ COMMIT'", False),
        ("-- truncate\nUPDATE t SET note = 'commit'", False),
    ],
)
def test_statements_that_end_a_transaction(statement, ends):
    assert ends_transaction(statement) == ends


def test_a_handler_may_use_temporary_tables(model):
    async def handler(event, tx):
        await tx.exec_driver_sql(f"CREATE TEMPORARY TABLE next AS SELECT {event.sequence_nr} AS n")
        await tx.exec_driver_sql("INSERT INTO applied SELECT n FROM next")
        await tx.exec_driver_sql("DROP TEMPORARY TABLE next")

    project(handler, SqlStore(model.url))
    assert model.applied() == ALL


@pytest.mark.parametrize("afterwards", ["goes on", "raises"])
@pytest.mark.sampled
@pytest.mark.parametrize("on_error", ["stop", "dead_letter"])
def test_a_commit_that_gets_through_loses_nothing_and_repeats_nothing_unasked(
    model, afterwards, on_error
):
    async def commit(tx):
        await tx.exec_driver_sql("CALL commits()")
        if afterwards == "raises":
            raise ValueError

    for handler in (then(commit), apply):
        with pytest.raises(OperatorError, match="has committed in the middle of a transaction"):
            project(handler, SqlStore(model.url), on_error=on_error)
        assert model.applied() == ALL[:BAD]
    [offset] = model.run("SELECT next_offset FROM bridge_projection_offsets")
    assert offset < BAD
    model.run(f"DELETE FROM applied WHERE n > {offset}")
    model.run(_REMOVE_MARK)
    project(apply, SqlStore(model.url))
    assert model.applied() == ALL


def test_a_retry_that_commits_keeps_its_dead_letter_and_a_reset_recovers(model):
    async def commit(*arguments):
        await arguments[-1].exec_driver_sql("CALL commits()")

    store = SqlStore(model.url)
    project(then(lambda _: 1 / 0), store, on_error="dead_letter")

    async def repair():
        async with store:
            repairs = Repairs(Projection("totals", ["orders"], commit, store, on_reset=commit), "a")
            applied, (letter, error) = await repairs.retry(ANNA)
            assert (applied, letter.event.sequence_nr) == (0, BAD)
            assert "committed" in error
            assert [one.events for one in await repairs.control.waiting("totals")] == [5]
            with pytest.raises(OperatorError, match="on_reset failed"):
                await repairs.reset(TAGS, START)
            with pytest.raises(OperatorError, match="has committed in the middle"):
                await store.claim(KEY, "id-1", 0)
            repairs = Repairs(Projection("totals", ["orders"], apply, store), "a")
            await repairs.reset(TAGS, START, keep_rows=True)
            assert (await store.claim(KEY, "id-1", 0)).topic_id == "id-1"

    asyncio.run(repair())


def _leave_prepared(url, xid, statement):
    with closing(connect_mysql(url)) as connection, connection.cursor() as cursor:
        for one in (f"XA START '{xid}'", statement, f"XA END '{xid}'", f"XA PREPARE '{xid}'"):
            cursor.execute(one)
        return connection.thread_id()


@pytest.mark.parametrize("mysql_product", ["mariadb"])
@pytest.mark.slow
def test_a_batch_that_version_0_2_0_left_prepared_is_rolled_back(private_mysql):
    server = private_mysql()
    model = Model(server.create_database())

    async def work():
        async with SqlStore(model.url) as store:
            await store.claim(KEY, "id-1", 0)
        move = "UPDATE bridge_projection_offsets SET next_offset = 5"
        sessions = {
            _leave_prepared(model.url, f"bridge-{uuid4().hex}", move),
            _leave_prepared(model.url, "bridge-of-another", "INSERT INTO applied VALUES (1)"),
        }
        wait_until(lambda: not sessions & set(model.run("SHOW PROCESSLIST")), 30)
        async with SqlStore(model.url) as store:
            assert (await store.claim(KEY, "id-1", 0)).next_offset == 0

    asyncio.run(work())
    assert [row[3] for row in server.run("XA RECOVER")] == [b"bridge-of-another"]


@pytest.mark.parametrize("mysql_product", ["mariadb"])
@pytest.mark.slow
def test_a_read_model_on_galera(private_mysql, request):
    ports = [reserve_port() for _ in range(2)]
    group, transfer = (f"127.0.0.1:{port.number}" for port in ports)
    for port in ports:
        request.addfinalizer(port.release)
    settings = {
        "wsrep-on": "ON",
        "wsrep-provider": glob("/usr/lib*/galera/libgalera_smm.so")[0],
        "wsrep-cluster-address": "gcomm://",
        "wsrep-node-address": group,
        "wsrep-provider-options": f"gmcast.listen_addr=tcp://{group};ist.recv_addr={transfer};gcache.size=8M",
        "binlog-format": "ROW",
        "innodb-autoinc-lock-mode": "2",
    }
    server = private_mysql(settings)
    ready = "SHOW STATUS LIKE 'wsrep_ready'"
    wait_until(lambda: server.run(ready) == (("wsrep_ready", "ON"),), what="a ready node")
    model = Model(server.create_database())
    assert model.run("SELECT @@wsrep_on") == [1]
    model.assert_stops_at_the_bad_event(then(lambda tx: tx.commit()))
