"""A handler that reads a row and writes it back loses no update, and harms no application."""

import asyncio
import threading
from contextlib import suppress

import pytest
from sqlalchemy import text
from sqlalchemy.exc import DBAPIError
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

from bridge.core.projection.offsets import PartitionKey
from bridge.errors import OperatorError
from bridge.projections import Projection, SqlStore
from bridge.projections.stores.base import opened
from bridge.testing import ProjectionTester, make_events
from bridge.writer import Event
from tests.logs.capture import capture_logs
from tests.projections.handlers.test_handlers import ALL, TOPIC, new_applier, new_record, project
from tests.projections.stores.databases import POSTGRES, SERVERS, run_sql, sync_engine, url_of
from tests.waiting import wait_until


class Base(DeclarativeBase):
    pass


class Total(Base):
    __tablename__ = "total"
    id: Mapped[int] = mapped_column(primary_key=True)
    n: Mapped[int]


@pytest.fixture(params=SERVERS)
def url(request):
    url = url_of(request, request.param)
    for table in ("total", "other"):
        run_sql(url, f"CREATE TABLE {table} (id integer PRIMARY KEY, n integer)")
        run_sql(url, f"INSERT INTO {table} VALUES {', '.join(f'({n}, 0)' for n in ALL)}")
    return url


def side_by_side(handler, new_store, names=("billed", "placed")):
    """Let projections apply ten events each, with a single attempt for an event."""

    async def work(name):
        store, key = new_store(), PartitionKey(name, TOPIC, 0)
        applier = new_applier(Projection(name, ["orders"], handler, store, attempts=1))
        async with opened(store):
            await ready.wait()
            while (claim := await store.claim(key, "id", 0)).next_offset < len(ALL):
                await applier.apply(claim, [new_record(n, 0) for n in ALL[claim.next_offset :]])

    async def main():
        await asyncio.gather(*map(work, names))

    ready = asyncio.Barrier(len(names))
    asyncio.run(main())


def meeting():
    """Return a function whose first two calls wait for each other."""
    barrier, calls = threading.Barrier(2), iter(range(2))
    return lambda: next(calls, None) is None or barrier.wait(30)


def is_locked(url, table, where="id = 1"):
    try:
        run_sql(url, f"SELECT 1 FROM {table} WHERE {where} FOR UPDATE NOWAIT")
    except DBAPIError:
        return True
    return False


def application(url, table="total", column="n", where="id = 1"):
    """Return a function that adds 100 unless the row is locked, and the list of its successes."""
    added = []

    def add():
        if not is_locked(url, table, where):
            run_sql(url, f"UPDATE {table} SET {column} = {column} + 100 WHERE {where}")
            added.append(100)

    return add, added


def until_a_lock_is_awaited(url):
    if url.startswith("postgresql"):
        waits = "pg_stat_activity WHERE wait_event_type = 'Lock' AND datname = current_database()"
        waits += " AND clock_timestamp() > query_start + interval '0.2 s'"
    else:
        waits = "information_schema.processlist WHERE db = DATABASE() AND time >= 1"
        waits += " AND info REGEXP '^(UPDATE|INSERT|CALL)'"
    wait_until(lambda: run_sql(url, f"SELECT 1 FROM {waits}"), 30, "the batch waits")


READS = {
    "row": "SELECT n FROM total WHERE id = :id",
    "comments": "/* FROM x */ select t.n from total t where t.id = :id and ')' <> 'from' -- ;",
    "aggregate": "SELECT coalesce(max(n), 0 * :id) FROM total WHERE id = :id",
    "grouped": "SELECT t.n FROM other o, total t WHERE o.id = t.id AND o.id = :id GROUP BY t.n",
    "outer join": "SELECT t.n FROM other o LEFT JOIN total AS t ON t.id = o.id WHERE o.id = :id",
    "with": "WITH found AS (SELECT n FROM total WHERE id = :id) SELECT n FROM found",
    "subquery": "SELECT (SELECT n FROM total WHERE id = :id)",
    "function": "SELECT abs(n) FROM total WHERE id = :id ORDER BY id LIMIT 1;",
    "unknown aggregate": "SELECT bit_or(n) FROM total WHERE id = :id",
    "correlated": (
        "SELECT m FROM (SELECT (SELECT bit_or(n) FROM total t WHERE t.id = o.id) AS m "
        "FROM other o WHERE o.id = :id) AS found"
    ),
}


@pytest.mark.slow_cases("asyncpg")
def test_the_applications_update_is_kept_however_the_row_is_read(url):
    def handler(_event, tx):
        found = tx.scalar(text(read), {"id": 1})
        add()
        tx.execute(text("UPDATE total SET n = :n WHERE id = 1"), {"n": found + 1})

    for name, read in READS.items():  # noqa: B007 - the handler uses it
        add, added = application(url)
        side_by_side(handler, lambda: SqlStore(url), [name.replace(" ", "-")])
        assert (name, added) == (name, [100])
        assert (name, run_sql(url, "SELECT n FROM total WHERE id = 1")) == (name, [(110,)])
        run_sql(url, "UPDATE total SET n = 0")


def test_a_handler_that_catches_every_error_loses_no_update(url):
    add, added = application(url)

    async def handler(_event, tx):
        found = await tx.scalar(text("SELECT n FROM total WHERE id = 1"))
        add()
        with suppress(Exception):
            await tx.execute(text(f"UPDATE total SET n = {found + 1} WHERE id = 1"))

    project(handler, SqlStore(url), attempts=1)
    assert run_sql(url, "SELECT n FROM total WHERE id = 1") == [(10 + sum(added),)]


def test_two_projections_keep_each_others_updates(url):
    meet = meeting()

    def handler(_event, session: Session):
        total = session.get(Total, 1)
        meet()
        total.n += 1

    side_by_side(handler, lambda: SqlStore(url))
    assert run_sql(url, "SELECT n FROM total WHERE id = 1") == [(20,)]


@pytest.mark.parametrize("write", ["insert", "upsert"])
def test_two_projections_create_a_missing_row_once(url, write):
    meet = meeting()
    conflict = "CONFLICT (id) DO UPDATE SET" if url.startswith("post") else "DUPLICATE KEY UPDATE"

    def handler(event, tx):
        row = {"id": 100 + event.sequence_nr}
        found = tx.scalar(text("SELECT n FROM total WHERE id = :id"), row)
        meet()
        statement = "INSERT INTO total VALUES (:id, :n)"
        if write == "upsert":
            statement += f" ON {conflict} n = :n"
        elif found is not None:
            statement = "UPDATE total SET n = :n WHERE id = :id"
        tx.execute(text(statement), row | {"n": (found or 0) + 1})

    side_by_side(handler, lambda: SqlStore(url))
    assert run_sql(url, "SELECT n FROM total WHERE id > 100") == [(2,)] * len(ALL)


@pytest.mark.parametrize(
    ("id_", "other"),
    [(100, "INSERT INTO total VALUES (100, 1)"), (1, "UPDATE total SET n = 1")],
    ids=["new", "changed"],
)
def test_a_merge_that_finds_its_own_value_loses_no_update(url, id_, other):
    others = iter([other])

    def handler(_event, session: Session):
        found = getattr(session.get(Total, id_), "n", 0)
        for statement in others:
            run_sql(url, statement)
        session.merge(Total(id=id_, n=found + 1))

    project(handler, SqlStore(url), attempts=1)
    assert run_sql(url, f"SELECT n FROM total WHERE id = {id_}") == [(1 + len(ALL),)]


def test_only_rows_that_may_be_written_back_are_locked(url):
    locked = []

    def handler(_event, tx):
        tx.execute(text("SELECT n FROM other WHERE id = 1"))
        tx.execute(text("SELECT count(*) FROM total WHERE id > 0"))
        tx.execute(text("SELECT max(id) FROM total"))
        tx.execute(text("UPDATE total SET n = n + 1 WHERE id = 2"))
        locked.append(is_locked(url, "other") or is_locked(url, "total"))

    project(handler, SqlStore(url))
    assert locked == [False] * len(ALL)


@pytest.mark.parametrize("url", POSTGRES[:1], indirect=True)
def test_a_query_that_is_wrong_fails_its_event(url):
    def handler(event, tx):
        column = "n" if event.sequence_nr == 1 else "missing"
        tx.execute(text(f"SELECT {column} FROM total WHERE id = 1"))
        tx.execute(text("UPDATE total SET n = n + 1 WHERE id = 1"))

    with pytest.raises(OperatorError, match="'anna'/2 "):
        project(handler, SqlStore(url), attempts=1)


def beside_a_transaction(url, work, update):
    """Run `work` while a transaction has row 6, and then wants row 5 of the same batch."""
    with sync_engine(url).begin() as tx:
        tx.exec_driver_sql(update.format(6))
        worker = threading.Thread(target=work)
        worker.start()
        until_a_lock_is_awaited(url)
        tx.exec_driver_sql(update.format(5))
    worker.join()


@pytest.mark.parametrize("kind", ["plain", "catching", "batch"])
@pytest.mark.sampled
def test_a_batch_holds_no_other_events_rows_while_it_waits(url, kind):
    def plain(event, tx):
        tx.execute(text("UPDATE total SET n = n + 1 WHERE id = :id"), {"id": event.sequence_nr})

    async def catching(event, tx):
        with suppress(DBAPIError):
            async with tx.begin_nested():
                await tx.run_sync(lambda connection: plain(event, connection))

    def batch(events, tx):
        for event in events:
            plain(event, tx)

    def work():
        handler = {"plain": plain, "catching": catching}.get(kind)
        project(handler, SqlStore(url), attempts=1, batch_handler=None if handler else batch)

    with capture_logs() as logs:
        beside_a_transaction(url, work, "UPDATE total SET n = n + 100 WHERE id = {}")
    expected = [(101 if n in (5, 6) else 1,) for n in ALL]
    assert run_sql(url, "SELECT n FROM total ORDER BY id") == expected
    assert not {"conflict", "unavailable", "event_failed"} & {line["event"] for line in logs}


def _apply_beside_a_transaction(url, sql):
    def handler(event, tx):
        tx.execute(text(sql.replace(":id", str(event.sequence_nr))))

    def work():
        project(handler, SqlStore(url), attempts=1)

    beside_a_transaction(url, work, "UPDATE total SET n = n + 100 WHERE id = {}")


def _require_each_event_once(url):
    expected = [(101 if n in (5, 6) else 1,) for n in ALL]
    assert run_sql(url, "SELECT n FROM total ORDER BY id") == expected


@pytest.mark.parametrize("url", SERVERS[2:], indirect=True)
def test_an_upsert_fails_no_transaction_of_the_application(url):
    upsert = "INSERT INTO total VALUES (:id, 1) ON DUPLICATE KEY UPDATE n = n + 1"
    _apply_beside_a_transaction(url, upsert)
    _require_each_event_once(url)


@pytest.mark.parametrize("url", SERVERS[3:], indirect=True)
def test_a_foreign_key_fails_no_transaction_of_the_application(url):
    run_sql(url, "CREATE TABLE part (id integer, FOREIGN KEY (id) REFERENCES total (id))")
    _apply_beside_a_transaction(url, "INSERT INTO part (id) VALUES (:id)")
    assert run_sql(url, "SELECT id FROM part ORDER BY id") == [(n,) for n in ALL]


@pytest.mark.parametrize("url", SERVERS[2:], indirect=True)
def test_mysql_keeps_its_batches_while_nobody_else_locks_a_row(url):
    calls, offsets = [], set()
    upsert = text("INSERT INTO total (id, n) VALUES (:id, 1) ON DUPLICATE KEY UPDATE n = n + 1")

    def handler(event, tx):
        calls.append(event.sequence_nr)
        offsets.add(tx.scalar(text("SELECT next_offset FROM bridge_projection_offsets")))
        tx.execute(upsert, [{"id": 1}, {"id": 100 + event.sequence_nr}])
        tx.execute(text("UPDATE other SET n = n + 1"))
        tx.execute(text("DELETE FROM other WHERE id = :id"), {"id": event.sequence_nr})

    project(handler, SqlStore(url), attempts=1)
    assert calls == ALL
    assert len(offsets) < len(ALL)


_ADD = "UPDATE total SET n = n + 1 WHERE id = {}"
_CATCHING = "$$ BEGIN " + _ADD + "; {} EXCEPTION WHEN {} THEN {}; END $$"
_PROCEDURE = "CREATE PROCEDURE add_one(wanted integer) LANGUAGE plpgsql AS "
ROUTINES = {
    "procedure": [
        _PROCEDURE + _CATCHING.format("wanted", "", "OTHERS", "NULL"),
        "CALL add_one(:id)",
    ],
    "catching a cancellation": [
        _PROCEDURE + _CATCHING.format("wanted", "", "OTHERS OR query_canceled", "NULL"),
        "CALL add_one(:id)",
    ],
    "block": ["DO " + _CATCHING.format(":id", "", "OTHERS", "NULL")],
    "deferred trigger": [
        "CREATE FUNCTION add_one() RETURNS trigger LANGUAGE plpgsql AS "
        + _CATCHING.format("NEW.id", "RETURN NULL;", "OTHERS", "RETURN NULL"),
        "CREATE CONSTRAINT TRIGGER adds AFTER UPDATE ON other INITIALLY DEFERRED "
        "FOR EACH ROW EXECUTE FUNCTION add_one()",
        "UPDATE other SET n = 1 WHERE id = :id",
    ],
}


@pytest.mark.parametrize("kind", ROUTINES)
@pytest.mark.parametrize("url", POSTGRES[:1], indirect=True)
def test_a_routine_that_catches_every_error_skips_no_locked_row(url, kind):
    *definitions, sql = ROUTINES[kind]
    for definition in definitions:
        run_sql(url, definition)
    _apply_beside_a_transaction(url, sql)
    _require_each_event_once(url)


@pytest.mark.parametrize("url", SERVERS[2:], indirect=True)
def test_a_trigger_that_catches_every_error_skips_no_locked_row(url):
    body = f"DECLARE CONTINUE HANDLER FOR SQLEXCEPTION BEGIN END; {_ADD.format('NEW.id')};"
    run_sql(url, f"CREATE TRIGGER adds AFTER UPDATE ON other FOR EACH ROW BEGIN {body} END")
    _apply_beside_a_transaction(url, "UPDATE other SET n = 1 WHERE id = :id")
    _require_each_event_once(url)


@pytest.mark.parametrize("url", POSTGRES[:1], indirect=True)
def test_the_tester_applies_events_that_cannot_share_a_batch(url):
    def handler(event, tx):
        tx.exec_driver_sql(ROUTINES["block"][0].replace(":id", str(event.sequence_nr)))

    with ProjectionTester(handler, database=url) as tester:
        tester.apply(make_events("anna", *[Event(type="T", payload={})] * 3))
        assert tester.query("SELECT sum(n) FROM total") == [(3,)]
