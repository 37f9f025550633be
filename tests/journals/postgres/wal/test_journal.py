"""Reading PostgreSQL's WAL, and detecting every case in which events could be missed."""

import threading
import tracemalloc
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from typing import Any

import psycopg
import pytest

from bridge.core.model.cursor import Cursor
from bridge.core.model.positions import WalPosition
from bridge.errors import OperatorError, SetupError
from bridge.journals.ports.backend import ReaderOptions
from bridge.journals.ports.journal import RECENT_EVENTS, PageLimits
from bridge.journals.ports.outbox import PurgeCheckpoint
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.setup.installer import PostgresInstaller
from bridge.journals.postgres.wal import slot_guard
from bridge.journals.postgres.wal.journal import WalJournal
from bridge.journals.postgres.wal.retention.advancing import WalRetention
from bridge.journals.postgres.wal.setup import slot_creation as creation
from bridge.journals.postgres.wal.setup.installer import WalInstaller
from bridge.journals.postgres.wal.slot import WalDatabase
from bridge.journals.shared.factories import SqlTarget
from tests.contracts.journal_subject import APP, NAME, Reading, keys
from tests.journals.postgres.subject import PostgresSubject
from tests.services import PostgresFactory
from tests.waiting import wait_until

TABLE = JournalTable("actor-ts", None, "public", "events", reader=(APP, NAME))
NARROW = PageLimits(max_rows=50, max_bytes=100_000)

_WAITS_FOR_A_STANDBY = "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
_PAUSES = "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'"


class Shop(PostgresSubject):
    """A journal without an outbox or added columns."""

    def fill(self, pid: str, first: int, last: int, size: int = 10) -> None:
        """Commit events of one entity in one transaction."""
        self.run(
            "INSERT INTO events SELECT %s, n, repeat('x', %s), 'a', n"
            " FROM generate_series(%s::bigint, %s::bigint) AS n",
            pid,
            size,
            first,
            last,
        )

    def slots(self) -> list[tuple[object, ...]]:
        """Return the names of the permanent slots."""
        return self.run(
            "SELECT slot_name FROM pg_replication_slots"
            " WHERE database = current_database() AND NOT temporary"
        )

    def drop_slot(self) -> None:
        """Drop the slot, as an operator might to free disk space."""
        self.run("SELECT pg_drop_replication_slot(%s)", self.slots()[0][0])

    def retention(self, kept: int = 0) -> WalRetention:
        """Return the object that advances the slot."""
        made = WalRetention(SqlTarget((APP, NAME), self.url, TABLE), kept=kept)
        return self.close_later(made)

    def release(self, cursor: Cursor) -> None:
        """Advance the slot to a committed cursor."""
        retention = self.retention()
        retention.checkpoint()
        retention.release(PurgeCheckpoint("", ""), cursor, [])
        retention.purge()


@pytest.fixture
def shop(database_url: str) -> Iterator[Shop]:
    shop = Shop(database_url, TABLE)
    yield shop
    shop.close()


def caught_up(shop: Shop) -> Reading:
    """Return a reader that has read one event."""
    shop.fill("p", 1, 1)
    reading = Reading(shop)
    assert keys(reading.poll()) == [("p", 1)]
    return reading


def test_a_dropped_slot_is_named_and_stops_the_relay(shop: Shop) -> None:
    reading = caught_up(shop)
    shop.drop_slot()
    with pytest.raises(OperatorError, match=r"slot bridge_contract_orders_.* is gone"):
        reading.poll()
    with pytest.raises(OperatorError, match="is gone"):
        reading.restart()


def test_a_manually_recreated_slot_is_detected_as_a_gap(shop: Shop) -> None:
    reading = caught_up(shop)
    reading.journal.close()
    [[name]] = shop.slots()
    shop.drop_slot()
    shop.fill("p", 2, 2)
    shop.run("SELECT pg_create_logical_replication_slot(%s, 'pgoutput')", name)
    shop.fill("p", 3, 3)
    with pytest.raises(OperatorError, match="recreated, or advanced by another client"):
        reading.restart()


def test_init_recreates_a_lost_slot_and_invalidates_earlier_cursors(shop: Shop) -> None:
    reading = caught_up(shop)
    shop.drop_slot()
    shop.fill("p", 2, 2)
    assert any("CREATE_REPLICATION_SLOT" in text for text in shop.installer().plan(None))
    shop.installer().install(None)
    assert not any("CREATE_REPLICATION_SLOT" in text for text in shop.installer().plan(None))
    with pytest.raises(OperatorError, match="witness"):
        reading.restart()
    shop.fill("p", 3, 3)
    assert keys(Reading(shop).poll()) == [("p", 1), ("p", 2), ("p", 3)]


def test_a_publication_that_was_changed_for_a_while_is_noticed(shop: Shop) -> None:
    reading = caught_up(shop)
    [[name]] = shop.slots()
    shop.run(f"ALTER PUBLICATION {name} DROP TABLE events")
    shop.fill("p", 2, 2)
    shop.run(f"ALTER PUBLICATION {name} ADD TABLE events")
    shop.fill("p", 3, 3)
    with pytest.raises(OperatorError, match=r"publication .* may have left out rows"):
        reading.poll()
    [found] = shop.installer().inspect().errors
    assert "publication" in found.what


@pytest.fixture
def only_probes(monkeypatch: pytest.MonkeyPatch) -> None:
    """Leave it to the probe after each page to notice a change."""
    monkeypatch.setattr(slot_guard, "FULL_CHECK_S", float("inf"))


@pytest.mark.usefixtures("only_probes")
def test_a_page_needs_no_full_check_while_nothing_changes(
    shop: Shop, monkeypatch: pytest.MonkeyPatch
) -> None:
    reading = caught_up(shop)
    monkeypatch.setattr(WalDatabase, "slot_status", lambda _: pytest.fail("a full check"))
    for number in range(2, 5):
        shop.fill("p", number, number)
        assert keys(reading.poll()) == [("p", number)]


@pytest.mark.usefixtures("only_probes")
@pytest.mark.parametrize(
    ("change", "problem"),
    [
        ("ALTER PUBLICATION {0} SET (publish = 'truncate')", "was changed"),
        ("ALTER PUBLICATION {0} DROP TABLE events", "was changed"),
        ("CREATE TABLE child () INHERITS (events)", "child table child"),
        ("ALTER TABLE events RENAME TO old; CREATE TABLE events (LIKE old)", "taken its name"),
        ("ALTER TABLE events RENAME TO old", "does not exist"),
    ],
)
def test_a_change_that_hides_rows_stops_the_next_page(
    shop: Shop, change: str, problem: str
) -> None:
    reading = caught_up(shop)
    [[name]] = shop.slots()
    shop.run(change.format(name))
    with pytest.raises((OperatorError, SetupError), match=problem):
        reading.page()


@pytest.mark.usefixtures("only_probes")
def test_a_change_of_a_partition_stops_the_next_page(database_url: str) -> None:
    with closing(Shop(database_url, TABLE, prepared=True)) as shop:
        shop.run(
            "CREATE TABLE events (persistence_id text, sequence_nr bigint, payload text, tags text,"
            " timestamp bigint, PRIMARY KEY (persistence_id, sequence_nr))"
            " PARTITION BY LIST (persistence_id)"
        )
        shop.installer().install(None)
        reading = Reading(shop)
        reading.poll()
        shop.run("CREATE TABLE part PARTITION OF events DEFAULT")
        for number in (1, 2):
            shop.fill("p", number, number)
            assert keys(reading.poll()) == [("p", number)]
        shop.run("ALTER TABLE part SET UNLOGGED")
        with pytest.raises(OperatorError, match="part was not logged"):
            reading.page()


def test_only_inserts_count_and_rows_deleted_since_still_arrive(shop: Shop) -> None:
    reading = Reading(shop)
    shop.fill("p", 1, 3, size=100_000)
    shop.run("UPDATE events SET payload = 'changed' WHERE sequence_nr = 2")
    shop.run("DELETE FROM events WHERE sequence_nr = 1")
    shop.run("TRUNCATE events")
    shop.run("ALTER TABLE events ADD COLUMN more text DEFAULT 'x'")
    shop.run("INSERT INTO events VALUES ('q', 1, '0123456789', 'a', 1, 'new')")
    rows = reading.poll()
    assert keys(rows) == [("p", 1), ("p", 2), ("p", 3), ("q", 1)]
    assert {len(row.payload or b"") for row in rows} == {100_000, 10}


def test_only_compaction_before_slot_creation_is_warned_of(shop: Shop) -> None:
    def warned() -> list[str]:
        warnings = shop.installer().inspect().warnings
        return [found.what for found in warnings if "compacted" in found.what]

    shop.fill("p", 1, 5)
    shop.run("DELETE FROM events WHERE sequence_nr < 4")
    assert warned() == []
    shop.drop_slot()
    shop.installer().install(None)
    [found] = warned()
    assert "entity 'p' started with event 4" in found


def test_renamed_columns_and_tables_stop_the_relay(shop: Shop) -> None:
    reading = Reading(shop)
    shop.fill("p", 1, 1)
    shop.run("ALTER TABLE events RENAME payload TO content")
    with pytest.raises(SetupError, match="column payload"):
        reading.restart()
    shop.run("ALTER TABLE events RENAME content TO payload")
    shop.run("ALTER TABLE events RENAME TO elsewhere")
    with pytest.raises(SetupError, match=r"table public\.events does not exist"):
        reading.restart()


def test_a_thousand_rollbacks_and_an_open_transaction_stall_nothing(shop: Shop) -> None:
    reading = Reading(shop)
    with psycopg.connect(shop.url) as open_, psycopg.connect(shop.url) as writer:
        open_.execute("INSERT INTO events VALUES ('open', 1, '', 'a', 1)")
        for nr in range(1_000):
            writer.execute("INSERT INTO events VALUES ('gone', %s, '', 'a', 1)", [nr])
            writer.rollback()
        shop.fill("p", 1, 1)
        assert keys(reading.poll()) == [("p", 1)]
        open_.commit()
    assert keys(reading.poll()) == [("open", 1)]


@pytest.mark.usefixtures("whole_pages")
def test_a_large_transaction_is_paged_and_resumes_in_the_middle(shop: Shop) -> None:
    reading = Reading(shop, NARROW)
    reading.poll()
    shop.fill("p", 1, 1_000)
    found = []
    for _ in range(5):
        page = reading.page()
        assert 0 < len(page.rows) <= NARROW.max_rows
        found += keys(page.rows)
        position = reading.cursor.position
        assert isinstance(position, WalPosition)
        assert position.rows == len(found)
        reading.restart()
    found += keys(reading.poll())
    assert found == [("p", nr) for nr in range(1, 1_001)]


def test_the_slot_follows_committed_cursors_and_retains_no_extra_wal(shop: Shop) -> None:
    reading = caught_up(shop)
    before = reading.cursor
    shop.fill("p", 2, 100, size=1_000)
    assert len(reading.poll()) == 99
    shop.release(before)
    reading.twin().restart()
    shop.release(reading.cursor)
    reading.restart()
    late = reading.twin()
    late.keep(before.position)
    with pytest.raises(OperatorError, match="after the cursor"):
        late.restart()


def test_a_reset_reader_on_an_advanced_slot_gets_everything_once(shop: Shop) -> None:
    reading = caught_up(shop)
    shop.fill("p", 2, 3)
    reading.poll()
    shop.release(reading.cursor)
    looking = WalJournal(
        SqlTarget((APP, NAME), shop.url, TABLE), ReaderOptions(NARROW, writes_checkpoint=False)
    )
    shop.close_later(looking)
    page = looking.read(looking.attach(None).position, settle=False)
    assert keys(page.rows) == [("p", 1), ("p", 2), ("p", 3)]
    reading.restart()  # attaching alone changes nothing
    shop.fill("p", 4, 4)
    reset_reader = Reading(shop)
    shop.fill("p", 5, 5)
    assert keys(reset_reader.poll()) == [("p", nr) for nr in range(1, 6)]


def test_a_reset_reader_keeps_deleted_events_and_invalidates_earlier_cursors(shop: Shop) -> None:
    reading = caught_up(shop)
    shop.release(reading.cursor)
    shop.fill("p", 2, 2)
    shop.fill("gone", 1, 1)
    shop.run("DELETE FROM events WHERE persistence_id = 'gone'")
    assert keys(Reading(shop).poll()) == [("p", 1), ("p", 2), ("gone", 1)]
    with pytest.raises(OperatorError, match="witness"):
        reading.restart()


def test_reset_readers_that_start_together_share_one_backfill(shop: Shop) -> None:
    shop.release(caught_up(shop).cursor)
    with ThreadPoolExecutor() as pool:
        readers = list(pool.map(Reading, [shop] * 3))
    for reading in readers:
        reading.restart()
        assert keys(reading.poll()) == [("p", 1)]


def test_backfill_and_wal_meet_without_a_gap_under_concurrent_writes(database_url: str) -> None:
    with psycopg.connect(database_url, autocommit=True) as conn:
        conn.execute(
            "CREATE TABLE events (persistence_id text, sequence_nr bigint, payload text, tags text,"
            " timestamp bigint, PRIMARY KEY (persistence_id, sequence_nr))"
        )
    stop = threading.Event()
    written: list[tuple[str, int]] = []

    def write(pid: str) -> None:
        with psycopg.connect(database_url) as conn:
            nr = 0
            while not stop.is_set():
                for _ in range(3):  # each in a subtransaction of its own
                    nr += 1
                    with conn.transaction(), conn.transaction():
                        conn.execute("INSERT INTO events VALUES (%s, %s, '', 'a', 1)", [pid, nr])
                    written.append((pid, nr))
                conn.commit()

    writers = [threading.Thread(target=write, args=(f"w-{n}",)) for n in range(4)]
    for writer in writers:
        writer.start()
    try:
        wait_until(lambda: len(written) > 200, 60, "writers write")
        WalInstaller(SqlTarget((APP, NAME), database_url, TABLE)).install(None)
        before = len(written)
        wait_until(lambda: len(written) > before + 200, 60, "writers go on")
    finally:
        stop.set()
        for writer in writers:
            writer.join()
    subject = Shop(database_url, TABLE, prepared=True)
    found = keys(Reading(subject).poll())
    subject.close()
    assert len(found) == len(written)
    assert sorted(found) == sorted(written)


def test_slot_creation_waits_for_an_open_transaction_with_a_timeout(
    shop: Shop, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(creation, "OPEN_TRANSACTION_TIMEOUT_S", 1)
    shop.drop_slot()
    with psycopg.connect(shop.url) as open_:
        open_.execute("SELECT pg_current_xact_id()")
        with pytest.raises(SetupError, match="did not within 1 s"):
            shop.installer().install(None)
    assert shop.slots() == []
    shop.installer().install(None)
    assert len(shop.slots()) == 1


def test_slot_creation_waits_for_a_logged_commit_that_is_not_yet_visible(
    private_postgres: PostgresFactory,
) -> None:
    """The commit precedes the slot's start, and a backfill that ran now would miss it."""
    server = private_postgres({"synchronous_standby_names": "away", "synchronous_commit": "local"})
    with ExitStack() as stack:
        shop = stack.enter_context(closing(Shop(server.create_database(), TABLE)))
        shop.drop_slot()
        pool = stack.enter_context(ThreadPoolExecutor())
        first, second, late = (stack.enter_context(psycopg.connect(shop.url)) for _ in range(3))
        release = stack.enter_context(ExitStack())
        release.callback(shop.run, "SELECT pg_cancel_backend(%s)", late.info.backend_pid)
        # The slot waits for open transactions twice; for those that begin after that it does not.
        first.execute("SELECT pg_current_xact_id()")
        installed = pool.submit(shop.installer().install, None)
        wait_until(lambda: _holds_up(shop, first), 60, "the slot waits")
        second.execute("SELECT pg_current_xact_id()")
        first.rollback()
        wait_until(lambda: _holds_up(shop, second), 60, "the slot waits again")
        late.execute("SET synchronous_commit = on")
        late.execute("INSERT INTO events VALUES ('late', 1, '', 'a', 1)")
        committed = pool.submit(late.commit)
        wait_until(lambda: shop.run(_WAITS_FOR_A_STANDBY), 60, "the commit waits for the standby")
        second.rollback()
        # Newer servers wait for that commit themselves.
        wait_until(
            lambda: installed.done() or shop.run(_PAUSES) or _holds_up(shop, late), 60, "a slot"
        )
        assert not installed.done()
        release.close()
        committed.result(60)
        installed.result(60)
        assert keys(Reading(shop).poll()) == [("late", 1)]


def _holds_up(shop: Shop, session: psycopg.Connection[Any]) -> bool:
    query = "SELECT 1 FROM pg_stat_activity WHERE %s = ANY (pg_blocking_pids(pid))"
    return bool(shop.run(query, session.info.backend_pid))


def test_uninstall_leaves_only_other_installations(shop: Shop) -> None:
    outbox = JournalTable("actor-ts", "outbox", "public", "events")
    PostgresInstaller(SqlTarget(("other", NAME), shop.url, outbox)).install(None)
    shop.installer().uninstall(None, drop_events=False)
    assert shop.slots() == []
    assert shop.run("SELECT FROM pg_publication") == []
    shop.fill("p", 1, 1)
    assert PostgresInstaller(SqlTarget(("other", NAME), shop.url, outbox)).inspect().errors == ()
    PostgresInstaller(SqlTarget(("other", NAME), shop.url, outbox)).uninstall(
        None, drop_events=False
    )
    tables = (
        "SELECT relname::text FROM pg_class WHERE relkind = 'r' AND relname ~ '^(bridge|events)'"
    )
    assert shop.run(tables) == [("events",)]


def test_a_missing_replication_privilege_is_reported(shop: Shop) -> None:
    role = f"reader_{shop.url[-8:]}"
    shop.run(f"CREATE ROLE {role} LOGIN")
    try:
        with pytest.raises(SetupError, match=f"role {role} may not replicate"):
            shop.installer().install(role)
        shop.run(f"ALTER ROLE {role} REPLICATION")
        shop.installer().install(role)
        shop.run(f"ALTER ROLE {role} NOREPLICATION")
        url = shop.url.replace("postgres@", f"{role}@")
        [found] = WalInstaller(SqlTarget((APP, NAME), url, TABLE)).inspect().errors
        assert "may not replicate" in found.what
        shop.run(f"ALTER ROLE {role} REPLICATION")
        assert WalInstaller(SqlTarget((APP, NAME), url, TABLE)).inspect().errors == ()
        shop.fill("p", 1, 1)
        limited = Shop(url, TABLE, prepared=True)
        assert keys(Reading(limited).poll()) == [("p", 1)]
        limited.close()
    finally:
        shop.run(f"DROP OWNED BY {role}")
        shop.run(f"DROP ROLE {role}")


def test_a_server_without_logical_decoding_is_detected(
    private_postgres: PostgresFactory,
) -> None:
    server = private_postgres({"wal_level": "replica"})
    with pytest.raises(SetupError, match="wal_level=replica"):
        Shop(server.create_database(), TABLE)


def test_a_slot_whose_wal_was_removed_is_lost(private_postgres: PostgresFactory) -> None:
    server = private_postgres({"max_slot_wal_keep_size": "16MB", "min_wal_size": "32MB"})
    shop = Shop(server.create_database(), TABLE)
    reading = caught_up(shop)
    reading.journal.close()
    [found] = shop.installer().inspect().warnings
    assert "max_slot_wal_keep_size is 16 MB" in found.what
    for _ in range(4):
        shop.run("SELECT pg_logical_emit_message(false, 'x', repeat('x', 17000000))")
        shop.run("SELECT pg_switch_wal()")
        shop.run("CHECKPOINT")
    with pytest.raises(OperatorError, match="max_slot_wal_keep_size"):
        reading.restart()
    shop.installer().install(None)
    assert keys(Reading(shop).poll()) == [("p", 1)]
    shop.close()


def test_the_only_wal_sender_is_left_to_the_reader(private_postgres: PostgresFactory) -> None:
    with closing(Shop(private_postgres({"max_wal_senders": "1"}).create_database(), TABLE)) as shop:
        shop.retention().hold()
        caught_up(shop)
        warnings = shop.installer().inspect().warnings
        assert any("max_wal_senders is 1" in one.what for one in warnings)


def test_the_last_wal_sender_is_left_to_the_reader(private_postgres: PostgresFactory) -> None:
    with (
        closing(Shop(private_postgres({"max_wal_senders": "2"}).create_database(), TABLE)) as shop,
        psycopg.connect(shop.url, replication="database"),  # as a standby takes one
    ):
        shop.retention().hold()
        assert shop.run("SELECT bool_or(active) FROM pg_replication_slots") == [(False,)]
        caught_up(shop)


def test_init_refuses_a_server_with_one_slot(private_postgres: PostgresFactory) -> None:
    url = private_postgres({"max_replication_slots": "1"}).create_database()
    with pytest.raises(SetupError, match="max_replication_slots is 1"):
        Shop(url, TABLE)


def test_the_recent_keys_are_loaded_without_holding_their_rows(shop: Shop) -> None:
    reading = Reading(shop, PageLimits(max_rows=5_000, max_bytes=8_000_000))
    reading.poll()
    last = RECENT_EVENTS + 500
    shop.fill("p", 1, last, size=200)
    assert len(reading.poll()) == last
    tracemalloc.start()
    try:
        reading.restart()
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert [key.sequence_nr for key in reading.recent] == list(range(501, last + 1))
    assert peak < 300 * RECENT_EVENTS
