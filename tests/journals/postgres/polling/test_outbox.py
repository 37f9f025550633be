"""The outbox suite on PostgreSQL."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import psycopg
import pytest
from psycopg import sql

from bridge.core.model.cursor import Cursor
from bridge.journals.ports.backend import ReaderOptions
from bridge.journals.postgres.db.state import PostgresState
from bridge.journals.postgres.db.statements import compose
from bridge.journals.postgres.polling.health import PostgresHealth
from bridge.journals.postgres.polling.journal import PostgresJournal
from bridge.journals.postgres.polling.outbox import PostgresOutbox
from bridge.journals.shared.factories import SqlTarget
from tests.contracts.journal_subject import NAME, WIDE, Reading, keys
from tests.contracts.outbox import OutboxContract, OutboxSubject, purge, sizes
from tests.journals.postgres.foreign import ForeignJournal
from tests.journals.postgres.subject import OUTBOX, PostgresSubject
from tests.services import PostgresFactory
from tests.waiting import wait_until


class OutboxTables(PostgresSubject, OutboxSubject):
    cleans = True
    """Whether the test vacuums by itself, since it cannot wait for autovacuum."""

    def make_outbox(self, kept: int, retention_ms: int) -> PostgresOutbox:
        return PostgresOutbox(
            SqlTarget((self.app, NAME), self.url, OUTBOX, retention_ms=retention_ms), kept=kept
        )

    def execute(self, statement: str) -> list[tuple[object, ...]]:
        with psycopg.connect(self.url, autocommit=True) as conn:
            cursor = conn.execute(statement.encode())
            return cursor.fetchall() if cursor.description else []

    def bypassed(self) -> int:
        return self.installer().bypassed(100)

    def size(self) -> int:
        if self.cleans:
            self.execute("VACUUM bridge_outbox")
            self.execute("VACUUM bridge_purged")
        ((size,),) = self.execute(
            "SELECT sum(pg_total_relation_size(oid)) FROM pg_class "
            "WHERE relname IN ('bridge_outbox', 'bridge_purged')"
        )
        return int(str(size))


class TestPostgresOutbox(OutboxContract):
    @pytest.fixture
    def subject(self, database_url: str) -> OutboxTables:
        return OutboxTables(database_url, OUTBOX)


@pytest.mark.slow
@pytest.mark.timeout(1_200)
def test_a_million_events_pass_through_an_outbox_that_autovacuum_keeps_small(
    private_postgres: PostgresFactory,
) -> None:
    server = private_postgres({"autovacuum_naptime": "1s"})
    subject = OutboxTables(server.create_database(), OUTBOX)
    subject.cleans = False
    try:
        _, second, *rest = sizes(subject, rounds=50, rows=20_000, kept=5_000)
    finally:
        subject.close()
    assert max(rest) <= 4 * second


@pytest.mark.parametrize("isolation", ["READ COMMITTED", "REPEATABLE READ"])
def test_an_event_moved_while_its_copy_is_purged_is_a_duplicate(
    database_url: str, isolation: str
) -> None:
    """A row lock blocks the purge, and the purge blocks the writer."""
    subject = OutboxTables(database_url, OUTBOX)
    subject.commit(("a", 1), ("a", 2))
    reading = Reading(subject)
    reading.poll()

    def move() -> None:
        with writer.transaction():
            deleted = "DELETE FROM events WHERE sequence_nr = 1 RETURNING events::text"
            row = writer.execute(deleted).fetchone()
            writer.execute("INSERT INTO events SELECT (%s::events).*", row)

    with ExitStack() as stack:
        stack.callback(subject.close)
        writer = stack.enter_context(psycopg.connect(database_url, autocommit=True))
        writer.execute(f"SET default_transaction_isolation = '{isolation}'".encode())
        holder = stack.enter_context(psycopg.connect(database_url))
        holder.execute("SELECT FROM bridge_outbox WHERE sequence_nr = 2 FOR UPDATE")
        pool = stack.enter_context(ThreadPoolExecutor())
        purged = pool.submit(purge, subject.outbox(), reading.cursor)
        wait_until(lambda: _waiting(subject) == 1, 30, "the purge waits")
        moved = pool.submit(move)
        wait_until(lambda: _waiting(subject) == 2, 30, "the writer waits")
        holder.rollback()
        purged.result(30)
        moved.result(30)
        assert subject.copies() == [("a", 1)]
        subject.commit(("a", 3))
        assert keys(reading.poll()) == [("a", 3)]


def test_a_purge_that_waited_for_a_new_reader_respects_it_at_any_default_isolation(
    database_url: str,
) -> None:
    subject = OutboxTables(database_url, OUTBOX)
    subject.commit(("a", 1), ("a", 2))
    name = database_url.rpartition("/")[2]
    subject.execute(
        f"ALTER DATABASE \"{name}\" SET default_transaction_isolation = 'repeatable read'"
    )
    reading = Reading(subject)
    reading.poll()
    with ExitStack() as stack:
        stack.callback(subject.close)
        beginner = stack.enter_context(psycopg.connect(database_url))
        state = PostgresState(("second", NAME), OUTBOX)
        state.locate(beginner)
        state.lock(beginner)
        pool = stack.enter_context(ThreadPoolExecutor())
        purged = pool.submit(purge, subject.outbox(), reading.cursor)
        wait_until(lambda: _waiting(subject) == 1, 30, "the purge waits")
        state.register(beginner, reading.cursor.identity.system, None)
        beginner.commit()
        purged.result(30)
        assert subject.copies() == [("a", 1), ("a", 2)]


def test_an_entity_is_purged_from_its_first_event_regardless_of_transaction_ids(
    database_url: str,
) -> None:
    subject = OutboxTables(database_url, OUTBOX)
    subject.commit(("b", 1), ("b", 2))
    try:
        with psycopg.connect(database_url) as early:
            early.execute("SELECT pg_current_xact_id()")
            subject.commit(("a", 1))
            early.execute("INSERT INTO events VALUES ('a', 2, '{}', 'a', 1000)")
        reading = Reading(subject)
        assert keys(reading.poll())[2:] == [("a", 1), ("a", 2)]
        purge(subject.outbox(kept=1), reading.cursor)
        assert keys(subject.reader("second").poll())[:2] == [("a", 1), ("a", 2)]
        assert subject.runs() == [("a", 1, 2), ("b", 1, 2)]
    finally:
        subject.close()


def test_the_relays_role_may_purge_whatever_the_schema_is_called(foreign: ForeignJournal) -> None:
    foreign.install("outbox", relay_role=foreign.relay)
    writer = foreign.connect(foreign.writer)
    for number in (1, 2, 3):
        foreign.append(writer, "p", number)
    app, name, url, table = "shop", "orders", foreign.relay_url(), foreign.table("outbox")
    with ExitStack() as stack:
        journal = PostgresJournal(SqlTarget((app, name), url, table), ReaderOptions(WIDE))
        stack.callback(journal.close)
        attached = journal.attach(None)
        page = journal.read(attached.position, settle=True)
        while not page.drained:
            page = journal.read(page.end, settle=True)
        place = attached.position
        cursor = Cursor("shop", "orders", 0, 1, "me", attached.identity, place, page.end, (), 3, 1)
        outbox = PostgresOutbox(SqlTarget((app, name), url, table))
        purge(stack.enter_context(closing(outbox)), cursor)
        health = stack.enter_context(closing(PostgresHealth(SqlTarget((app, name), url, table))))
        size = health.outbox(10)
        assert health.purge_problem(cursor.position) is None
        assert "up to" in str(health.purge_problem(place))
    assert foreign.positions("outbox") == {}
    assert size is not None
    assert (size.rows, size.readers) == (0, ("shop/orders",))


def test_outbox_positions_are_found_by_index(database_url: str) -> None:
    subject = OutboxTables(database_url, OUTBOX)
    params = {"rows": 0, "xmax": "9", "released": "9:9:", "kept": 5}
    with psycopg.connect(database_url) as conn:
        conn.execute("SET enable_seqscan = off")
        for name in ("row_after", "newest_to_go"):
            statement = compose("outbox", name, outbox=sql.Identifier("bridge_outbox"))
            plan = str(conn.execute(f"EXPLAIN {statement}".encode(), params).fetchall())
            assert "bridge_outbox_position" in plan
            assert "Sort" not in plan
    subject.close()


def _waiting(subject: OutboxTables) -> int:
    query = (
        "SELECT count(*) FROM pg_stat_activity "
        "WHERE datname = current_database() AND wait_event_type = 'Lock'"
    )
    ((sessions,),) = subject.execute(query)
    return int(str(sessions))
