"""Which readers of the write-ahead log count as standbys, and what a forced flush shows them."""

import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import psycopg
import pytest

from bridge.errors import SetupError, UnavailableError
from bridge.journals.postgres.db.connection import connect
from bridge.journals.postgres.db.durability import DurabilityBarrier, lsn
from bridge.journals.postgres.wal.stream.connection import WalStream
from bridge.journals.postgres.wal.stream.pgoutput import status_update
from tests.integration.standby import primary_server, standby_of
from tests.services import PostgresServer
from tests.services.postgres import find_postgres_binaries
from tests.waiting import wait_until

_FLUSHED = "SELECT max(flush_lsn)::text FROM pg_stat_replication"


@pytest.fixture(autouse=True)
def _short_timeouts(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("bridge.journals.postgres.db.durability.STANDBY_LIMIT_S", 0.0)


@contextmanager
def _running(tool: str, *arguments: str) -> Iterator[None]:
    binaries = find_postgres_binaries()
    assert binaries is not None
    with subprocess.Popen([binaries / tool, *arguments], stderr=subprocess.DEVNULL) as process:
        try:
            yield
        finally:
            process.kill()


def test_a_logical_reader_is_not_a_standby(database_url: str) -> None:
    slot = database_url.rpartition("/")[2]
    with closing(connect(database_url, "test")) as conn:
        conn.execute(f"CREATE PUBLICATION {slot}")
        conn.execute("SELECT pg_create_logical_replication_slot(%s, 'pgoutput')", [slot])
        [(now,)] = conn.execute("SELECT pg_current_wal_flush_lsn()::text")
        with closing(WalStream(database_url, "test", slot, 0)) as stream:
            stream._send(status_update(lsn(now), flushed=lsn(now)))  # as other tools do
            wait_until(lambda: conn.execute(_FLUSHED).fetchone() == (now,), 60, "it has flushed")
            with pytest.raises(UnavailableError, match="0 physical standbys are connected"):
                DurabilityBarrier(1).wait_for(conn, lsn(now))


def test_a_forced_flush_takes_effect_at_once_and_shows_other_readers_nothing(private_postgres):
    """Debezium publishes every logical message, and stalls if it has no topic for them."""
    url = private_postgres({"wal_writer_delay": "10s"}).create_database()
    with closing(connect(url, "test")) as conn, psycopg.connect(url) as open_transaction:
        conn.execute("CREATE TABLE other (n int)")
        conn.execute("CREATE PUBLICATION other")
        conn.execute("SELECT pg_create_logical_replication_slot('other', 'pgoutput')")
        open_transaction.execute("INSERT INTO other VALUES (1)")
        barrier = DurabilityBarrier(0)
        _, inserted = barrier.now(conn)
        barrier._force_flush(conn)
        [(flushed,)] = conn.execute("SELECT pg_current_wal_flush_lsn()::text")
        assert (lsn(flushed) > inserted, barrier._may_emit) == (True, True)
        changes = conn.execute(
            "SELECT chr(get_byte(data, 0)) FROM pg_logical_slot_peek_binary_changes('other', NULL,"
            " NULL, 'proto_version', '1', 'publication_names', 'other', 'messages', 'true')"
        )
        assert {kind for (kind,) in changes} <= {"B", "C"}


def test_an_archiver_is_not_a_standby(postgres: PostgresServer, tmp_path: Path) -> None:
    with (
        _running("pg_receivewal", "--synchronous", "-d", postgres.url(), "-D", str(tmp_path)),
        closing(connect(postgres.url(), "test")) as conn,
    ):
        flushed = wait_until(lambda: conn.execute(_FLUSHED).fetchall()[0][0], 60, "it has flushed")
        with pytest.raises(UnavailableError, match="0 of 1 standby has"):
            DurabilityBarrier(1).wait_for(conn, lsn(flushed))


def test_a_clone_is_waited_for(postgres: PostgresServer, tmp_path: Path) -> None:
    cloning = "SELECT FROM pg_stat_replication WHERE state = 'backup'"
    options = ["--max-rate=32k", "--checkpoint=fast", "--wal-method=none", "-D", str(tmp_path)]
    role = "hidden_from_standbys"
    with (
        _running("pg_basebackup", "-d", postgres.url(), *options),
        psycopg.connect(postgres.url(), autocommit=True) as conn,
    ):
        wait_until(lambda: conn.execute(cloning).fetchall(), 60, "the backup runs")
        with pytest.raises(UnavailableError, match="a base backup is running"):
            DurabilityBarrier(1).wait_for_current(conn)
        with conn.transaction(force_rollback=True):
            conn.execute(f"CREATE ROLE {role}; SET LOCAL ROLE {role}")
            with pytest.raises(SetupError, match="pg_monitor"):
                DurabilityBarrier(1).wait_for(conn, 1)
        conn.execute(
            "SELECT pg_terminate_backend(pid) FROM pg_stat_replication WHERE state = 'backup'"
        )


@pytest.mark.servers
@pytest.mark.parametrize(
    "names", ["ANY 1 (other, walreceiver)", pytest.param("walreceiver", marks=pytest.mark.slow)]
)
def test_synchronous_waits_for_the_standbys_that_commits_wait_for(names, monkeypatch) -> None:
    monkeypatch.setattr("bridge.journals.postgres.db.durability.STANDBY_LIMIT_S", 0.2)

    def passes() -> bool:
        conn.execute("SELECT pg_logical_emit_message(false, 'test', '')")
        try:
            return DurabilityBarrier("synchronous").wait_for_current(conn) > 0
        except UnavailableError:
            return False

    def require(value: str) -> None:
        conn.execute(f"ALTER SYSTEM SET synchronous_standby_names = '{value}'")
        conn.execute("SELECT pg_reload_conf()")
        shown = "SHOW synchronous_standby_names"
        wait_until(lambda: conn.execute(shown).fetchone() == (value,), 30, "the setting")

    with primary_server() as primary, psycopg.connect(primary.url(), autocommit=True) as conn:
        assert passes()
        require(names)
        assert not passes()
        with standby_of(primary) as standby:
            wait_until(passes, 30, "the standby is synchronous")
            require("another")
            wait_until(lambda: not passes(), 30, "an asynchronous standby does not count")
            require(names)
            standby.freeze()
            assert not passes()
            standby.resume()
