"""Without usable WAL functions a commit confirms each read, and its marker reveals any loss."""

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from dataclasses import replace
from types import SimpleNamespace

import psycopg
import pytest

from bridge.errors import OperatorError, UnavailableError
from bridge.journals.postgres.db.commit_markers import (
    KEPT_SESSIONS,
    CommitBarrier,
    Marker,
    MarkerRows,
    is_covered,
)
from bridge.journals.postgres.db.connection import connect
from bridge.journals.postgres.db.durability import DurabilityBarrier
from bridge.journals.postgres.db.table import JournalTable
from tests.contracts.journal_subject import APP, NAME, Reading, keys
from tests.integration.standby import primary_server, standby_of
from tests.journals.postgres.subject import OUTBOX, PostgresSubject
from tests.journals.sql_writing import ACTOR_TS_TABLE
from tests.services.managed import as_user, offer_wal_functions, refuse_wal_functions
from tests.services.mysql import database_of
from tests.waiting import wait_until

SNAPSHOT = JournalTable("bridge", None, "public", "bridge_events")
TABLES = {
    "snapshot": SNAPSHOT,
    "outbox": OUTBOX,
    "gaps": replace(SNAPSHOT, by_id=True),
    "wal": JournalTable("actor-ts", None, "public", "events", reader=(APP, NAME)),
}
_STATE = "SELECT key, xmin::text FROM bridge_state ORDER BY key"
_WAITING = "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep'"

Journals = Callable[..., PostgresSubject]


@pytest.fixture
def journals() -> Iterator[Journals]:
    with ExitStack() as made:

        def make(url: str, ordering: str = "snapshot", *, prepared=False) -> PostgresSubject:
            subject = PostgresSubject(url, TABLES[ordering], prepared=prepared)
            return made.enter_context(closing(subject))

        yield make


def _resume(reading: Reading) -> None:
    """Restart, and keep the identity that the reader has found, as a relay does."""
    reading.restart()
    reading.switch_identity(reading.journal.attach(reading.cursor).identity)


def _moved(reading: Reading, subject: PostgresSubject) -> Reading:
    other = reading.twin()
    other._subject = subject
    return other


@pytest.mark.parametrize(
    ("stored", "covered"),
    [
        (None, False),
        (Marker(0, 9, 7, 4), False),
        (Marker(0, 9, 7, 5), True),
        (Marker(0, 9, 8, 6), False),  # a restored database has repeated the session's number
        (Marker(0, 9 - KEPT_SESSIONS, 7, 6), False),
        (Marker(0, 9 + KEPT_SESSIONS, 8, 1), True),
    ],
)
def test_only_the_same_or_a_later_commit_covers_a_marker(stored, covered) -> None:
    assert is_covered(Marker(0, 9, 7, 5), {stored.key: stored.text} if stored else {}) is covered


@pytest.mark.parametrize("sqlstate", ["55000", "0A000", "42501", "42883"])
def test_a_cursor_continues_when_the_functions_go_and_return(database_url, journals, sqlstate):
    subject = journals(database_url)
    reading = Reading(subject)
    subject.commit(("p", 1))
    reading.poll()
    refuse_wal_functions(database_url, sqlstate)
    subject.commit(("p", 2))
    with pytest.raises(UnavailableError):
        reading.page()
    _resume(reading)
    assert keys(reading.poll()) == [("p", 2)]
    assert reading.cursor.identity.timeline == 0
    offer_wal_functions(database_url)
    subject.commit(("p", 3))
    _resume(reading)
    assert keys(reading.poll()) == [("p", 3)]
    assert reading.cursor.identity.timeline == 1


@pytest.mark.parametrize("ordering", ["snapshot", "gaps"])
def test_nothing_is_written_while_no_rows_arrive(database_url, journals, ordering) -> None:
    refuse_wal_functions(database_url)
    subject = journals(database_url, ordering)
    reading = Reading(subject)
    subject.commit(("p", 1))
    assert keys(reading.poll()) == [("p", 1)]
    before, log = subject.run(_STATE), reading.cursor.identity.log
    for _ in range(3):
        subject.run("SELECT pg_current_xact_id()")
        assert reading.page(settle=True).drained
        reading.restart()
    assert (subject.run(_STATE), reading.cursor.identity.log) == (before, log)


@pytest.mark.parametrize("ordering", ["snapshot", "gaps"])
@pytest.mark.parametrize("regained", [False, True])
def test_a_restore_that_keeps_the_witness_is_detected(database_url, journals, ordering, regained):
    refuse_wal_functions(database_url)
    subject = journals(database_url, ordering)
    reading = Reading(subject)
    subject.save_copy()
    earlier = reading.twin()
    subject.commit(("p", 1))
    reading.poll()
    subject.restore_copy()
    subject.commit(("p", 2))
    with pytest.raises(UnavailableError, match="marker"):
        reading.page()
    earlier.restart()  # a former relay writes more markers than were lost
    for number in (3, 4):
        subject.commit(("p", number))
        earlier.poll()
    if regained:
        offer_wal_functions(database_url)
    with pytest.raises(OperatorError, match="commit marker"):
        reading.restart()


def test_a_read_from_another_server_is_not_confirmed(database_url, journals) -> None:
    journals(database_url)
    rows = MarkerRows((APP, NAME), "bridge_public_bridge_events")
    with closing(connect(database_url, "test")) as conn:
        with pytest.raises(UnavailableError, match="another server"):
            rows.write(conn, None, 0, "2000-01-01 00:00:00+00")
        assert rows.read(conn) == {}


@pytest.mark.parametrize("ordering", ["snapshot", pytest.param("gaps", marks=pytest.mark.slow)])
def test_a_row_that_was_read_survives_a_crash(private_postgres, journals, ordering) -> None:
    server = private_postgres({"synchronous_commit": "off", "wal_writer_delay": "10s"})
    url = server.create_database()
    refuse_wal_functions(url)
    subject = journals(url, ordering)
    reading = Reading(subject)
    subject.commit(("p", 1))
    assert keys(reading.poll()) == [("p", 1)]
    server.kill()
    server.start()
    assert subject.run("SELECT count(*) FROM bridge_events") == [(1,)]
    subject.commit(("p", 2))
    reading.restart()
    assert keys(reading.poll()) == [("p", 2)]


@pytest.mark.servers
def test_a_promotion_passes_only_if_nothing_was_lost(journals) -> None:
    with primary_server() as primary:
        urls = {name: primary.create_database() for name in ("whole", "cut", "with_lsn")}
        for name in ("whole", "cut"):
            refuse_wal_functions(urls[name])
        subjects = {name: journals(url) for name, url in urls.items()}
        with standby_of(primary) as standby:
            readings = {name: Reading(subject) for name, subject in subjects.items()}
            for name, reading in readings.items():
                subjects[name].commit(("p", 1))
                reading.poll()
            standby.follow()
            standby.promote()
            subjects["cut"].commit(("lost", 1))
            readings["cut"].poll()
            new = {name: standby.server.url(database_of(url)) for name, url in urls.items()}
            refuse_wal_functions(new["with_lsn"])
            for name, url in new.items():
                promoted = journals(url, prepared=True)
                promoted.commit(("p", 2))
                readings[name] = _moved(readings[name], promoted)
            readings["whole"].restart()
            assert keys(readings["whole"].poll()) == [("p", 2)]
            with pytest.raises(OperatorError, match="commit marker"):
                readings["cut"].restart()
            with pytest.raises(OperatorError, match="timeline is 2"):
                readings["with_lsn"].restart()


@pytest.mark.parametrize("ordering", ["snapshot", pytest.param("wal", marks=pytest.mark.slow)])
def test_on_neon_a_read_waits_for_the_safekeepers(private_postgres, journals, ordering) -> None:
    server = private_postgres({"neon.timeline_id": "0123", "synchronous_commit": "local"})
    subject = journals(server.create_database(), ordering)
    reading = Reading(subject)
    reading.poll()

    def require(names: str) -> None:
        subject.run(f"ALTER SYSTEM SET synchronous_standby_names = '{names}'")
        subject.run("SELECT pg_reload_conf()")
        wait_until(lambda: waits() == bool(names), 30, "the setting applies")

    def waits() -> bool:
        with psycopg.connect(subject.url, autocommit=True) as conn, ThreadPoolExecutor() as pool:
            conn.execute("SET synchronous_commit = on")
            commit = pool.submit(conn.execute, "SELECT pg_logical_emit_message(true, 'test', '')")
            try:
                wait_until(lambda: commit.done() or subject.run(_WAITING), 30, "the commit")
                return not commit.done()
            finally:
                conn.cancel_safe()

    require("walproposer")
    subject.commit(("p", 1))
    with ThreadPoolExecutor() as pool:
        rows = pool.submit(reading.poll)
        wait_until(lambda: rows.done() or subject.run(_WAITING), 30, "the reader's commit")
        reading.journal.interrupt()
        with pytest.raises(UnavailableError, match="not confirmed"):
            rows.result()
    require("")
    reading.restart()
    assert keys(reading.poll()) == [("p", 1)]


@pytest.mark.parametrize("ordering", ["outbox", "wal"])
def test_a_flush_is_forced_without_logical_messages(private_postgres, journals, ordering) -> None:
    subject = journals(private_postgres().create_database(), ordering, prepared=True)
    subject.run(f"{ACTOR_TS_TABLE}; CREATE ROLE relay LOGIN REPLICATION")
    emitters = "SELECT oid::regprocedure::text FROM pg_proc WHERE proname ~ '^pg_logical_emit'"
    for (function,) in subject.run(emitters):
        subject.run(f"REVOKE EXECUTE ON FUNCTION {function} FROM PUBLIC")
    subject.commit(("p", 1))
    subject.installer().install("relay")
    url = as_user(subject.url, "relay")
    reading = Reading(journals(url, ordering, prepared=True))
    unflushed = subject.begin()
    unflushed.append("open", 1)
    assert keys(reading.poll()) == [("p", 1)]
    assert reading.cursor.identity.timeline == 1
    unflushed.append("open", 2)
    with closing(connect(url, "test")) as conn:  # as `bridge status` does, which writes no row
        assert DurabilityBarrier(0).wait_for_current(conn) > 0
    unflushed.rollback()


def test_a_snapshot_of_another_server_behind_the_same_connection_is_refused() -> None:
    answers = iter([("5:5:", "09:00"), ("6:6:", "09:00"), ("3:3:", "09:30")])
    pooled = SimpleNamespace(execute=lambda _: [next(answers)])
    barrier = CommitBarrier(None, 0, None, leaves_markers=True)
    assert [barrier.now(pooled)[1] for _ in range(2)] == [1, 2]
    with pytest.raises(UnavailableError, match="another server"):
        barrier.now(pooled)
