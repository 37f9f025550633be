"""Appending and reading through connections of Django, psycopg and asyncpg.

Shared tests run in a coroutine, and call the form of a function that their target needs.
"""

import asyncio
import json
import subprocess
import sys
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, contextmanager, suppress
from inspect import isawaitable

import asyncpg
import psycopg
import pymysql
import pytest
from psycopg.rows import dict_row
from sqlalchemy import text

from bridge import writer
from bridge.errors import ConfigError
from bridge.writer import Event, SequenceConflictError, append, append_async, read_events
from bridge.writer.tables import bridge_events

PLACED = Event(type="Placed", payload={"total": 5}, tags=["orders"])
ODD = Event(
    type="100% 'ü' %s $1",
    payload=bytes(range(256)),
    tags=["a,b", '"{c}"', "NULL", "\\ 🎉"],
    metadata={"note": '"%s" \\ 🎉'},
    timestamp_ms=-(2**63),
)
ADD_ORDER = "INSERT INTO orders (id) VALUES ('x')"


class UndoError(Exception):
    pass


async def result(value):
    return await value if isawaitable(value) else value


class Client:
    """An application's connection."""

    def __init__(self, journal, connection, begin, execute):
        self.journal, self.connection = journal, connection
        self._begin, self._execute = begin, execute

    async def call(self, name, *arguments, **keywords):
        if isinstance(self.connection, psycopg.AsyncConnection | asyncpg.Connection):
            name += "_async"
        return await result(getattr(writer, name)(self.connection, *arguments, **keywords))

    async def append(self, events, expected, **keywords):
        return await self.call("append", "x", events, expected_sequence_nr=expected, **keywords)

    async def execute(self, sql):
        await result(self._execute(sql))

    @asynccontextmanager
    async def transaction(self):
        async with AsyncExitStack() as stack:
            block = self._begin()
            if hasattr(block, "__aenter__"):
                await stack.enter_async_context(block)
            else:
                stack.enter_context(block)
            yield


def libpq_url(journal):
    return journal.engine.url.set(drivername="postgresql").render_as_string(hide_password=False)


@contextmanager
def django_connection(journal, **options):
    """Yield Django's proxy of a connection, and its `atomic`. No project is needed."""
    from django.apps import apps  # noqa: PLC0415
    from django.conf import settings  # noqa: PLC0415
    from django.db import transaction, utils  # noqa: PLC0415
    from django.utils.connection import ConnectionProxy  # noqa: PLC0415
    from django.utils.functional import empty  # noqa: PLC0415

    url = journal.engine.url
    backend = {"sqlite": "sqlite3", "mariadb": "mysql"}.get(url.get_backend_name())
    database = {
        "ENGINE": f"django.db.backends.{backend or url.get_backend_name()}",
        "NAME": url.database,
        "USER": url.username or "",
        "PASSWORD": url.password or "",
        "HOST": url.host or "",
        "PORT": url.port or "",
        "OPTIONS": options,
    }
    with pytest.MonkeyPatch.context() as patch, ExitStack() as stack:
        patch.setitem(sys.modules, "MySQLdb", pymysql)
        patch.setenv("DJANGO_ALLOW_ASYNC_UNSAFE", "1")
        patch.setattr(apps, "ready", True)
        if not settings.configured:
            settings.configure()
            stack.callback(setattr, settings, "_wrapped", empty)
        connections = utils.ConnectionHandler({"default": database})
        connection = connections["default"]
        patch.setattr(transaction, "connections", {"default": connection})
        try:
            yield ConnectionProxy({"default": connection}, "default"), transaction.atomic
        finally:
            connection.close()


@asynccontextmanager
async def connected(kind, journal):
    """Connect as applications do: with their own row factories, cursor factories and codecs."""
    if kind.startswith("django"):
        with django_connection(journal) as (connection, atomic):
            yield Client(journal, connection, atomic, lambda sql: connection.cursor().execute(sql))
    elif kind == "asyncpg":
        async with (
            asyncpg.create_pool(libpq_url(journal), min_size=1) as pool,
            pool.acquire() as connection,
        ):
            for name in ("json", "jsonb"):
                await connection.set_type_codec(
                    name, encoder=json.dumps, decoder=json.loads, schema="pg_catalog"
                )
            yield Client(journal, connection, connection.transaction, connection.execute)
    elif kind == "psycopg-async":
        async with await psycopg.AsyncConnection.connect(
            libpq_url(journal), autocommit=True, row_factory=dict_row
        ) as connection:
            yield Client(journal, connection, connection.transaction, connection.execute)
    else:
        factory = {"psycopg-raw": psycopg.RawCursor, "psycopg-client": psycopg.ClientCursor}
        with ExitStack() as stack:
            connection = stack.enter_context(
                psycopg.connect(
                    libpq_url(journal),
                    autocommit=True,
                    row_factory=dict_row,
                    cursor_factory=factory.get(kind),
                )
            )
            if kind == "psycopg-pipeline":
                stack.enter_context(connection.pipeline())
            yield Client(journal, connection, connection.transaction, connection.execute)


def case(kind, journal="pg_journal", *, slow=False):
    marks = [pytest.mark.servers] * (journal != "lite_journal") + [pytest.mark.slow] * slow
    return pytest.param((kind, journal), id=kind, marks=marks)


POSTGRES = [
    case("psycopg"),
    case("psycopg-async"),
    case("asyncpg"),
    case("django-postgresql"),
    *(case(f"psycopg-{name}", slow=True) for name in ("raw", "client", "pipeline")),
]
SERVERS = [
    *POSTGRES,
    case("django-mariadb", "maria_journal"),
    case("django-mysql", "my_journal", slow=True),
]


@pytest.fixture(params=[*SERVERS, case("django-sqlite", "lite_journal")])
def run(request):
    kind, name = request.param
    journal = request.getfixturevalue(name)

    async def main(work):
        async with connected(kind, journal) as client:
            await work(client)

    def run(work):
        asyncio.run(main(work))
        return journal

    return run


def test_events_join_the_transaction_and_are_stored_as_through_sqlalchemy(run):
    async def work(client):
        await client.execute("SELECT 1")
        with pytest.raises(ConfigError, match=r"outside a transaction(.|\n)*call it inside"):
            await client.append([PLACED], 0)
        with suppress(UndoError):
            async with client.transaction():
                await client.append([PLACED], 0)
                raise UndoError
        assert await client.call("last_sequence_nr", "x") == 0
        async with client.transaction():
            assert await client.append([ODD, Event(type="Bare", payload="")], 0, now_ms=int) == 2
            with pytest.raises(SequenceConflictError, match="the journal has 2"):
                await client.append([PLACED], 1)
            await client.execute(ADD_ORDER)
            assert client.journal.rows() == []
            read = await client.call("read_events", "x")
            assert await client.call("read_events", "x", after=1) == read[1:]
        with client.journal.engine.begin() as other:
            assert read_events(other, "x") == read
            bare = Event(type="Bare", payload="")
            append(other, "y", [ODD, bare], expected_sequence_nr=0, now_ms=int)

    journal = run(work)
    rows = [row[1:] for row in journal.rows()]
    assert len(rows) == 4
    assert rows[:2] == rows[2:]
    assert journal.orders() == ["x"]


@pytest.mark.parametrize("run", SERVERS, indirect=True)
def test_a_conflict_in_the_insert_leaves_the_transaction_usable(run):
    async def work(client):
        isolate = "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ"
        async with client.transaction():
            await client.execute(isolate)
            assert await client.call("last_sequence_nr", "x") == 0  # takes the snapshot
            with client.journal.engine.begin() as other:
                other.execute(
                    bridge_events.insert().values(
                        persistence_id="x",
                        sequence_nr=2,
                        event_type="Other",
                        content_type="a/b",
                        payload=b"",
                        tags=[],
                        metadata={},
                        timestamp_ms=0,
                    )
                )
            with pytest.raises(SequenceConflictError, match="snapshot cannot see"):
                await client.append([PLACED, PLACED], 0)
            await client.execute(ADD_ORDER)

    journal = run(work)
    assert (journal.numbers("x"), journal.orders()) == ([2], ["x"])


@pytest.mark.parametrize("run", POSTGRES, indirect=True)
def test_schema_counter_and_other_violations(run):
    schema, quoted = 'a"%s$1', '"a""%s$1"'

    async def work(client):
        with psycopg.connect(libpq_url(client.journal), autocommit=True) as admin:
            admin.execute(
                f"CREATE SCHEMA {quoted}; SET search_path = {quoted};"
                f"ALTER TABLE public.bridge_events SET SCHEMA {quoted};"
                "ALTER TABLE bridge_events ADD CHECK (event_type <> 'Bad');"
                "CREATE TABLE bridge_counter (id int, last bigint)"
            )
            async with client.transaction():
                with pytest.raises(ConfigError, match="bridge_counter has no row"):
                    await client.append([PLACED], 0, schema=schema, counted=True)
                admin.execute("INSERT INTO bridge_counter VALUES (1, 40)")
                with pytest.raises(Exception, match="violates check constraint"):
                    async with client.transaction():
                        await client.append([Event(type="Bad", payload={})], 0, schema=schema)
                await client.append([PLACED, PLACED], 0, schema=schema, counted=True)
            assert len(await client.call("read_events", "x", schema=schema)) == 2
            ids = admin.execute("SELECT ordering FROM bridge_events ORDER BY sequence_nr")
            assert ids.fetchall() == [(41,), (42,)]

    run(work)


def test_psycopg_without_autocommit_is_not_committed(pg_journal):
    with psycopg.connect(libpq_url(pg_journal)) as connection:
        append(connection, "x", [PLACED], expected_sequence_nr=0)
        connection.rollback()
        append(connection, "y", [PLACED], expected_sequence_nr=0)
        with pytest.raises(ConfigError, match=r"use `append\(…\)`"):
            asyncio.run(append_async(connection, "y", [PLACED], expected_sequence_nr=1))
    assert [row.persistence_id for row in pg_journal.rows()] == ["y"]


def test_asyncpg_after_a_plain_begin_is_not_committed(pg_journal):
    async def work():
        async with connected("asyncpg", pg_journal) as client:
            await client.execute("BEGIN")
            assert await client.append([PLACED], 0) == 1
            with pytest.raises(ConfigError, match="await append_async"):
                append(client.connection, "x", [PLACED], expected_sequence_nr=1)
            await client.execute("ROLLBACK")

    asyncio.run(work())
    assert pg_journal.rows() == []


def test_django_with_manual_transactions_is_not_committed(lite_journal):
    with django_connection(lite_journal) as (connection, _):
        connection.set_autocommit(False)
        assert append(connection, "x", [PLACED], expected_sequence_nr=0) == 1
        connection.rollback()
        with pytest.raises(ConfigError, match="sync_to_async"):
            asyncio.run(append_async(connection, "x", [PLACED], expected_sequence_nr=0))
    assert lite_journal.rows() == []


def test_django_does_not_commit_the_rest_of_a_transaction_that_the_database_ended(lite_journal):
    with lite_journal.engine.begin() as other:
        ends = "BEFORE INSERT ON bridge_events BEGIN SELECT RAISE(ROLLBACK, 'ended'); END"
        other.execute(text(f"CREATE TRIGGER ends {ends}"))
    with django_connection(lite_journal) as (connection, atomic), atomic():
        with pytest.raises(Exception, match="ended"):
            append(connection, "x", [PLACED], expected_sequence_nr=0)
        with pytest.raises(Exception, match="until the end of the 'atomic' block"):
            connection.cursor().execute(ADD_ORDER)
    assert lite_journal.orders() == []


def test_importing_the_writer_imports_no_driver():
    check = "import sys, bridge.writer; print({'django', 'psycopg', 'asyncpg'} & set(sys.modules))"
    assert subprocess.check_output([sys.executable, "-c", check], text=True) == "set()\n"


def test_importing_the_writer_does_not_import_sqlalchemy():
    code = "import sys, bridge.writer; assert 'sqlalchemy' not in sys.modules"
    subprocess.run([sys.executable, "-c", code], check=True)
