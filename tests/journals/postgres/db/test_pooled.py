"""PostgreSQL journals through PgBouncer, and under the settings that roles have."""

from collections.abc import Iterator
from contextlib import closing

import psycopg
import pytest

from bridge.errors import SetupError
from bridge.journals.postgres.db.connection import connect, is_pooled, own_session
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.wal.setup.installer import WalInstaller
from bridge.journals.shared.factories import SqlTarget
from tests.contracts.journal_subject import APP, NAME
from tests.journals.postgres import test_contract as direct
from tests.journals.sql_writing import ACTOR_TS_TABLE
from tests.services import PostgresServer
from tests.services.pgbouncer import PgBouncer, session_states

SETTINGS = (
    "SELECT current_setting('statement_timeout'), current_setting('transaction_isolation'),"
    " current_setting('TimeZone')"
)
OURS = ("0", "read committed", "UTC")


class ThroughPooler:
    """Runs a suite through the pooler; no test may leave anything in the pool's sessions."""

    @pytest.fixture
    def database_url(self, pgbouncer: PgBouncer, database_url: str) -> Iterator[str]:
        url = pgbouncer.url(database_url)
        before = session_states(url)
        yield url
        assert session_states(url) == before


class TestOutbox(ThroughPooler, direct.TestPostgresOutbox):
    pass


@pytest.mark.slow
class TestBridge(ThroughPooler, direct.TestPostgresBridge):
    pass


@pytest.mark.slow
class TestGaps(ThroughPooler, direct.TestPostgresGaps):
    pass


@pytest.mark.slow
class TestColumns(ThroughPooler, direct.TestPostgresColumns):
    pass


def test_settings_hold_in_every_kind_of_transaction_and_nowhere_else(
    database_url: str, pooled_url: str
) -> None:
    with psycopg.connect(database_url, autocommit=True) as admin:
        for setting in (
            "statement_timeout = '1h'",
            "default_transaction_isolation = serializable",
            "TimeZone = 'Asia/Tokyo'",
        ):
            admin.execute(f"ALTER DATABASE {admin.info.dbname} SET {setting}")
    before = session_states(pooled_url)
    with closing(connect(pooled_url, "test")) as conn:
        assert conn.execute(SETTINGS).fetchone() == OURS
        assert conn.execute(f"{SETTINGS} WHERE %s", [True]).fetchone() == OURS
        assert conn.cursor(binary=True).execute(SETTINGS).fetchone() == OURS
        with conn.transaction():
            assert conn.execute(SETTINGS).fetchone() == OURS
        conn.execute("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY")
        assert conn.execute(SETTINGS).fetchone() == ("0", "repeatable read", "UTC")
        conn.execute("COMMIT")
        for query, params in (("SELECT 1 / 0", None), ("SELECT 1 / %s", [0])):
            with pytest.raises(psycopg.errors.DivisionByZero):
                conn.execute(query, params)
            assert conn.execute(SETTINGS).fetchone() == OURS
        assert session_states(pooled_url) == before


def test_only_an_unshared_session_keeps_the_settings(database_url: str, pooled_url: str) -> None:
    with psycopg.connect(database_url, autocommit=True) as admin:
        for setting in ("statement_timeout = '1h'", "default_transaction_isolation = serializable"):
            admin.execute(f"ALTER DATABASE {admin.info.dbname} SET {setting}")
    before = session_states(pooled_url)
    for url, prepared in ((database_url, 1), (pooled_url, 0)):
        with closing(connect(url, "test")) as conn:
            own_session(conn)
            assert conn.execute(SETTINGS, prepare=True).fetchone() == OURS
            assert conn.execute("SELECT FROM pg_prepared_statements").rowcount == prepared
            assert conn.execute(SETTINGS).fetchone() == OURS
            mode = conn.execute("SELECT current_setting(%s)", ["plan_cache_mode"])
            assert mode.fetchone() == ("force_custom_plan",)
    assert session_states(pooled_url) == before


def test_a_prepared_statement_outlives_a_change_of_its_type(database_url: str) -> None:
    with (
        closing(connect(database_url, "test")) as conn,
        closing(connect(database_url, "")) as other,
    ):
        own_session(conn)
        other.execute("CREATE TABLE numbers AS SELECT 1 AS n")
        for _ in range(2):
            assert conn.execute("SELECT n FROM numbers", prepare=True).fetchall() == [(1,)]
            other.execute("ALTER TABLE numbers ALTER n TYPE bigint")


def test_a_session_outlasts_the_idle_timeout_unless_it_is_a_poolers(
    database_url: str, pooled_url: str
) -> None:
    with psycopg.connect(database_url, autocommit=True) as admin:
        admin.execute(f"ALTER DATABASE {admin.info.dbname} SET idle_session_timeout = '1h'")
    for url, limit in ((database_url, "0"), (pooled_url, "1h")):
        with closing(connect(url, "test")) as conn:
            assert conn.execute("SHOW idle_session_timeout").fetchone() == (limit,)


def test_a_statement_outlasts_the_statement_timeout(database_url: str) -> None:
    with closing(connect(f"{database_url}?options=-cstatement_timeout%3D500", "test")) as conn:
        assert conn.execute("SELECT 1 FROM pg_sleep(0.6)").fetchone() == (1,)
        assert conn.execute("SELECT 1 FROM pg_sleep(%s)", [0.6]).fetchone() == (1,)


@pytest.mark.parametrize("encoding", ["LATIN1", "SQL_ASCII"])
def test_strings_are_unicode_in_any_database(
    postgres: PostgresServer, pgbouncer: PgBouncer, encoding: str
) -> None:
    url = postgres.create_database(encoding=encoding)
    for address in (url, pgbouncer.url(url)):
        with closing(connect(address, "test")) as conn:
            assert conn.execute("SELECT 'café' || %s", ["é"]).fetchone() == ("caféé",)
            assert is_pooled(conn) == (address != url)
    with psycopg.connect(pgbouncer.url(url)) as application:
        assert application.info.parameter_status("client_encoding") == encoding
    postgres.drop_database(url)


def test_statement_mode_is_refused(postgres: PostgresServer) -> None:
    with (
        closing(PgBouncer(postgres, pool_mode="statement")) as pooler,
        pytest.raises(SetupError, match="pool_mode to transaction or session"),
    ):
        connect(pooler.url(postgres.url()), "test")


@pytest.mark.parametrize("ignored", ["", "replication"])
def test_ordering_wal_is_refused_before_anything_is_installed(
    postgres: PostgresServer, database_url: str, ignored: str
) -> None:
    table = JournalTable("actor-ts", None, "public", "events", reader=(APP, NAME))
    with (
        psycopg.connect(database_url, autocommit=True) as conn,
        closing(PgBouncer(postgres, ignore_startup_parameters=ignored)) as pooler,
    ):
        conn.execute(ACTOR_TS_TABLE)
        installer = WalInstaller(SqlTarget((APP, NAME), pooler.url(database_url), table))
        if pooler.version >= (1, 23):  # it passes replication connections on
            installer.install(None)
            assert not installer.inspect().errors
            return
        for command in (lambda: installer.install(None), installer.inspect):
            with pytest.raises(SetupError, match="needs replication connections"):
                command()
        assert conn.execute("SELECT to_regclass('bridge_state')").fetchone() == (None,)
