"""A projection stops if its tables do not match its offsets, and only then."""

import asyncio
from dataclasses import replace

import pytest
from sqlalchemy import make_url, text

from bridge.core.projection.offsets import PartitionKey
from bridge.errors import OperatorError, SetupError
from bridge.ops.projection.resets import accept_tables
from bridge.projections import Projection, SqlStore
from bridge.projections.repairs import Repairs, Restart
from bridge.projections.stores.base import opened
from bridge.projections.stores.control import PartitionStart
from bridge.projections.worker.store_checks import StoreChecks
from tests.projections.handlers.test_handlers import TOPIC, new_applier, new_record
from tests.projections.stores.databases import DATABASES, SERVERS, run_sql, sync_engine, url_of

_TAGS, _START = {"orders": [TOPIC]}, {(TOPIC, 0): PartitionStart("id", 0)}
_CREATE = "CREATE TABLE {} (id integer PRIMARY KEY, n integer)"

on_postgres = pytest.mark.parametrize("url", SERVERS[:1], indirect=True)
on_mysql = pytest.mark.parametrize("url", SERVERS[2:], indirect=True)
on_sqlite = pytest.mark.parametrize("url", ["sqlite"], indirect=True)


@pytest.fixture(params=DATABASES)
def url(request):
    return url_of(request, request.param)


@pytest.fixture(autouse=True)
def _tables(url):
    for table in ("sums", "other"):
        run_sql(url, _CREATE.format(table))


def counting(table):
    def count(_event, tx):
        if not tx.execute(text(f"UPDATE {table} SET n = n + 1 WHERE id = 1")).rowcount:
            tx.execute(text(f"INSERT INTO {table} VALUES (1, 1)"))

    return count


def running(*statements):
    def run(*arguments):
        number = arguments[0].sequence_nr if len(arguments) > 1 else 0
        for statement in statements:
            arguments[-1].execute(text(statement), {"n": number})

    return run


def new(url, handler=None, name="totals", **options):
    return Projection(name, ["orders"], handler or counting("sums"), SqlStore(url), **options)


def within(projection, work):
    async def run():
        async with opened(projection.store):
            return await work()

    return asyncio.run(run())


def work(projection, *steps, group_offsets=0):
    """Start as a worker does. A number applies the events up to it; a function is called."""

    async def run():
        checks, applier = StoreChecks(projection, lambda _: group_offsets), new_applier(projection)
        await checks.start()
        await checks.note_lost_offsets([(TOPIC, 0)])
        claim = await projection.store.claim(PartitionKey(projection.name, TOPIC, 0), "id", 0)
        for step in steps:
            if callable(step):
                step()
            while not callable(step) and claim.next_offset < step:
                numbers = range(claim.next_offset + 1, step + 1)
                claim = await applier.apply(claim, [new_record(n, 0) for n in numbers])

    within(projection, run)


def reset(projection, *others, **options):
    restarts = [Restart(other, _TAGS, _START) for other in others]
    within(projection, lambda: Repairs(projection, "ada").reset(_TAGS, _START, restarts, **options))


def accept(projection):
    within(projection, lambda: accept_tables(projection))


def total(url, table="sums"):
    return run_sql(url, f"SELECT SUM(n) FROM {table}")[0][0]


def sql(url, *statements):
    for statement in statements:
        run_sql(url, statement)


def drop_own_tables(url):
    projection = new(url)

    async def names():
        return list(projection.store._tables.metadata.tables)

    sql(url, *(f"DROP TABLE {name}" for name in within(projection, names)))


@pytest.mark.parametrize(
    "change", [["DELETE FROM sums"], ["DROP TABLE sums", _CREATE.format("sums")]]
)
def test_an_emptied_table_stops_a_running_worker_and_the_next_until_a_reset(url, change):
    with pytest.raises(OperatorError, match=r"sums had rows .* but was emptied") as raised:
        work(new(url), 3, lambda: sql(url, *change), 4)
    assert raised.value.code == "projection-offsets"
    with pytest.raises(OperatorError, match="bridge projection reset"):
        work(new(url))
    assert total(url) is None
    reset(new(url))
    work(new(url), 4)
    assert total(url) == 4


@on_sqlite
def test_an_application_may_empty_a_table_once_that_is_accepted(url):
    work(new(url), 3)
    sql(url, "DELETE FROM sums")
    with pytest.raises(OperatorError, match="bridge projection accept"):
        work(new(url))
    accept(new(url))
    work(new(url), 4, lambda: sql(url, "DELETE FROM sums"), 6)
    assert total(url) == 2


def test_an_application_may_drain_a_table_that_the_handler_only_inserts_into(url):
    queue = new(url, running("INSERT INTO sums VALUES (:n, 1)"))
    work(queue, 3, lambda: sql(url, "DELETE FROM sums"), 4)
    sql(url, "DELETE FROM sums", "ALTER TABLE sums ADD COLUMN x integer")
    work(queue)


@on_sqlite
def test_such_a_table_that_is_emptied_while_no_worker_runs_must_be_accepted(url):
    insert = running("INSERT INTO sums VALUES (:n, 1)")
    work(new(url, insert), 3)
    sql(url, "DELETE FROM sums")
    with pytest.raises(OperatorError, match="sums had rows"):
        work(new(url, insert))
    accept(new(url, insert))
    work(new(url, insert), 4)
    sql(url, "DELETE FROM sums")
    work(new(url, insert), 5)
    assert total(url) == 1


@on_postgres
def test_a_repack_raises_no_alarm_and_truncate_does(url):
    log = new(url, running("INSERT INTO sums VALUES (:n, 1)"))
    work(log, 3)
    with sync_engine(url).connect() as connection:
        connection.execution_options(isolation_level="AUTOCOMMIT").execute(text("VACUUM FULL sums"))
    work(log, 4)
    sql(url, "TRUNCATE sums")
    with pytest.raises(OperatorError, match="sums had rows"):
        work(log)


@pytest.mark.parametrize("url", ["sqlite", SERVERS[0]], indirect=True)
def test_a_table_that_the_handler_only_inserts_into_must_not_be_created_again(url):
    log = new(url, running("INSERT INTO sums VALUES (:n, 1)"))
    work(log, 3)
    sql(url, "DROP TABLE sums", _CREATE.format("sums"))
    with pytest.raises(OperatorError, match="created again"):
        work(log)


def test_a_handler_may_delete_all_rows_also_those_of_another_projection(url):
    work(new(url), 3)
    work(new(url, name="second"), 3)
    work(new(url, running("DELETE FROM sums")), 4)
    work(new(url), 5)
    work(new(url, running("DELETE FROM sums"), name="cleaner"), 1)
    work(new(url, name="second"), 4)
    work(new(url), 6)
    assert total(url) == 2


@on_sqlite
def test_a_trigger_of_the_handlers_may_delete_all_rows(url):
    sql(url, "CREATE TRIGGER t AFTER UPDATE ON sums WHEN new.n = 3 BEGIN DELETE FROM sums; END")
    work(new(url), 2, 3)
    work(new(url), 4)
    assert total(url) == 1


def test_migrations_that_keep_the_rows_raise_no_alarm(url):
    work(new(url), 3)
    copy = (_CREATE.format("copy"), "INSERT INTO copy SELECT * FROM sums", "DROP TABLE sums")
    sql(url, *copy, "ALTER TABLE copy RENAME TO sums")
    work(new(url), 4)
    sql(url, "ALTER TABLE sums RENAME TO renamed")
    work(new(url, counting("renamed")), 5)
    assert total(url, "renamed") == 5


@pytest.mark.parametrize("gone", ["the offsets", "all tables"])
def test_a_filled_read_model_without_offsets_stops_until_a_reset(url, gone):
    work(new(url), 3)
    if gone == "all tables":
        drop_own_tables(url)
    else:
        sql(url, "DELETE FROM bridge_projection_offsets", "DELETE FROM bridge_projection_heads")
    for group_offsets in (3, 0):  # the first worker has committed its offset of 0
        with pytest.raises(OperatorError, match="its offsets are gone, and sums has rows"):
            work(new(url), 3, group_offsets=group_offsets)
    with pytest.raises(OperatorError, match="applied twice; nothing was changed"):
        reset(new(url))
    assert total(url) == 3
    reset(new(url, on_reset=running("DELETE FROM sums")))
    work(new(url), 3)
    assert total(url) == 3


@on_sqlite
def test_a_new_projection_may_find_rows_and_a_new_database_may_have_none(url):
    sql(url, "INSERT INTO sums VALUES (1, 100)")
    work(new(url), 3)
    work(new(url, counting("other"), name="known"), 3, group_offsets=3)
    work(new(url, counting("other"), name="sharing"), 3, group_offsets=3)
    assert (total(url), total(url, "other")) == (103, 6)
    drop_own_tables(url)
    with pytest.raises(OperatorError, match="bridge projection accept"):
        work(new(url), 1, group_offsets=3)
    accept(new(url))
    work(new(url), 1)
    assert total(url) == 104


def test_a_reset_must_clear_each_table(url):
    def both(event, tx):
        counting("sums")(event, tx)
        counting("other")(event, tx)

    work(new(url, both), 3)
    for on_reset, left in ((None, "other, sums"), (running("DELETE FROM sums"), "other")):
        with pytest.raises(OperatorError, match=f"would leave its rows in {left}, so"):
            reset(new(url, both, on_reset=on_reset))
    work(new(url, both), 4)
    reset(new(url, both, on_reset=running("DELETE FROM sums", "UPDATE other SET n = 0")))
    work(new(url, both), 4)
    assert (total(url), total(url, "other")) == (4, 4)
    reset(new(url, both), keep_rows=True)
    work(new(url, both), 1)
    assert total(url) == 5


@on_sqlite
def test_a_store_without_a_record_goes_on_but_needs_on_reset(url):
    work(new(url), 3)
    sql(url, "DROP TABLE bridge_projection_tables")
    work(new(url), group_offsets=3)
    with pytest.raises(OperatorError, match="not known to be empty"):
        reset(new(url))
    work(new(url), 4)
    assert total(url) == 4


def test_projections_that_share_a_table_are_reset_together(url):
    first, second = (new(url, name=n, on_reset=running("DELETE FROM sums")) for n in "ab")
    work(first, 3)
    work(second, 3)
    with pytest.raises(OperatorError, match="leave sums without the rows of projection b"):
        reset(first)
    assert total(url) == 6
    reset(first, second)
    work(first, 3)
    work(second, 3)
    assert total(url) == 6
    reset(replace(first, on_reset=running("UPDATE sums SET n = n - 3")))


@on_sqlite
@pytest.mark.parametrize("writer", ["totals", "second"])
def test_a_reset_that_deletes_only_some_rows_must_be_confirmed(url, writer):
    totals = new(url, on_reset=running("DELETE FROM sums WHERE id = 1"))
    work(totals, 1)
    work(new(url, running("INSERT INTO sums VALUES (10 + :n, 1)"), name=writer), 2)
    before = total(url)
    with pytest.raises(OperatorError, match=r"(?s)only some rows of sums.*with --keep-rows"):
        reset(totals)
    assert total(url) == before
    reset(totals, keep_rows=True)
    assert total(url) == before - 1


@pytest.mark.parametrize("url", SERVERS[:3:2], indirect=True)
def test_a_reset_must_not_empty_another_projections_table_by_a_cascade(url):
    key = "FOREIGN KEY (sum_id) REFERENCES sums (id) ON DELETE CASCADE"
    sql(url, f"CREATE TABLE child (n integer, sum_id integer, {key})")
    parent = new(url, on_reset=running("DELETE FROM sums"))
    work(parent, 1)
    work(new(url, running("INSERT INTO child VALUES (1, 1)"), name="children"), 3)
    with pytest.raises(OperatorError, match="leave child without the rows of projection children"):
        reset(parent)
    assert total(url, "child") == 3


@on_sqlite
def test_a_reset_must_clear_a_table_that_was_renamed(url):
    work(new(url), 3)
    sql(url, "ALTER TABLE sums RENAME TO renamed")
    with pytest.raises(OperatorError, match="would leave its rows in renamed"):
        reset(new(url, counting("renamed"), on_reset=running("SELECT 1")))
    reset(new(url, counting("renamed"), on_reset=running("DELETE FROM renamed")))
    assert total(url, "renamed") is None


class _Hidden:
    """A handler whose code does not show its table."""

    def __init__(self, table):
        self._name = table.encode()

    def one(self, event, tx):
        counting(self._name.decode())(event, tx)

    def another(self, event, tx):
        counting(self._name.decode())(event, tx)


class _Counter:
    def __init__(self, table):
        self._table = table

    def apply(self, event, tx):
        counting(self._table)(event, tx)


@on_sqlite
@pytest.mark.parametrize(
    "handler_of",
    [lambda table: _Counter(table).apply, lambda t: running(f"INSERT INTO {t} VALUES (:n, 1)")],
    ids=["class", "factory"],
)
def test_a_copy_from_the_same_code_that_keeps_the_name_stops(url, handler_of):
    work(new(url, handler_of("sums")), 2)
    with pytest.raises(OperatorError, match="two projections have one name"):
        work(new(url, handler_of("other")))


@on_sqlite
def test_a_copy_that_keeps_the_name_stops_and_a_renamed_handler_does_not(url):
    work(new(url), 2)
    with pytest.raises(OperatorError, match=r"belong to sums, .*count has written, .* uses other"):
        work(new(url, counting("other")))  # it has no event to apply
    work(new(url, _Hidden("sums").one), 3)
    work(new(url, _Hidden("sums").another), 4)
    with pytest.raises(OperatorError, match="two projections have one name"):
        work(new(url, _Hidden("other").one), 5)
    work(new(url, _Hidden("other").another), 5)  # the same handler has a new table
    work(new(url, counting("other"), name="copy"), 5)
    assert (total(url), total(url, "other")) == (4, 6)


@on_sqlite
def test_a_handler_that_now_names_only_a_table_that_it_reads_goes_on(url):
    hidden, table = _Hidden("sums"), "other"

    def refactored(event, tx):
        assert tx.scalar(text(f"SELECT n FROM {table}")) == 7
        hidden.one(event, tx)

    sql(url, "INSERT INTO other VALUES (1, 7)")
    work(new(url), 2)
    work(new(url, refactored), 3)
    assert total(url) == 3


@on_sqlite
def test_new_code_for_other_tables_can_be_accepted(url):
    work(new(url), 2)
    accept(new(url, counting("other")))
    work(new(url, counting("other")), 3)
    assert total(url, "other") == 1


@on_mysql
@pytest.mark.parametrize("through", ["itself", "a trigger"])
def test_a_write_that_cannot_be_rolled_back_is_refused_before_it_runs(url, through):
    sql(url, "ALTER TABLE other ENGINE=MyISAM")
    table = "other" if through == "itself" else "sums"
    if through == "a trigger":
        sql(
            url,
            "CREATE TRIGGER t AFTER INSERT ON sums FOR EACH ROW INSERT INTO other VALUES (1, 3)",
        )
    with pytest.raises(SetupError, match=f"a write to {table} cannot be rolled back"):
        work(new(url, counting(table), on_error="dead_letter", attempts=1), 3)
    assert total(url, "other") is None
    sql(url, "ALTER TABLE other ENGINE=InnoDB")
    work(new(url, counting(table)), 3)
    assert total(url, "other") == 3


@pytest.mark.parametrize("url", SERVERS[:3:2], indirect=True)
def test_each_tenant_has_its_own_record(url):
    tenants = [f"{make_url(url).database}_{n}" for n in range(2)]
    for tenant in tenants:
        sql(url, f"CREATE SCHEMA {tenant}", _CREATE.format(f"{tenant}.sums"))

    def handler(event, tx):
        enter = "SET LOCAL search_path =" if url.startswith("postgres") else "USE"
        tx.exec_driver_sql(f"{enter} {tenants[event.sequence_nr % 2]}")
        counting("sums")(event, tx)

    work(new(url, handler), 1, 4)
    work(new(url, handler), 6)
    assert [total(url, f"{tenant}.sums") for tenant in tenants] == [3, 3]
    sql(url, f"DELETE FROM {tenants[0]}.sums")
    with pytest.raises(OperatorError, match=f"{tenants[0]}.sums had rows"):
        work(new(url, handler))


@on_postgres
def test_rows_that_the_role_cannot_see_are_not_taken_for_gone(url):
    role = f"{make_url(url).database}_worker"
    work(new(url), 3)
    sql(
        url,
        f"CREATE ROLE {role} LOGIN PASSWORD 'secret'",
        f"GRANT ALL ON ALL TABLES IN SCHEMA public, bridge_public_projections TO {role}",
        "ALTER TABLE sums ENABLE ROW LEVEL SECURITY",
    )
    work(new(make_url(url).set(username=role, password="secret")))
