"""A relay keeps its slot active, and that harms neither the server nor its commits."""

from contextlib import closing

import psycopg
import pytest

from bridge.journals.ports.outbox import PurgeCheckpoint
from bridge.journals.postgres.wal.retention.advancing import WalRetention
from bridge.journals.postgres.wal.retention.standby_copies import followers_of
from bridge.journals.postgres.wal.retention.standby_wait import (
    StandbyWait,
    log_running_transactions,
)
from bridge.journals.shared.factories import SqlTarget
from tests.contracts.journal_subject import APP, NAME, keys
from tests.integration.standby import primary_server, standby_of
from tests.journals.postgres.wal.test_journal import TABLE, Shop, caught_up
from tests.waiting import wait_until

_SLOT = "SELECT {} FROM pg_replication_slots WHERE database = current_database() AND NOT temporary"


def _slot(shop, expression):
    found = shop.run(_SLOT.format(expression))
    return found[0][0] if found else None


def _release(retention, cursor):
    retention.release(PurgeCheckpoint("", ""), cursor, [])
    retention.purge()


def test_a_held_slot_is_active_and_follows_the_cursor(database_url):
    with closing(Shop(database_url, TABLE)) as shop:
        reading, former, retention = caught_up(shop), shop.retention(), shop.retention()
        former.hold()
        retention.hold()
        with pytest.raises(psycopg.errors.ObjectInUse):
            shop.drop_slot()
        former.hold()  # leaves it to its successor
        shop.fill("p", 2, 2)
        _release(retention, reading.cursor)
        published = reading.cursor.position.lsn
        confirmed = "(confirmed_flush_lsn - '0/0')::bigint"
        wait_until(lambda: _slot(shop, confirmed) == published, 30, "the slot advances")
        reading.restart()
        assert keys(reading.poll()) == [("p", 2)]
        assert _slot(shop, confirmed) == published
        retention.close()
        wait_until(lambda: not _slot(shop, "active"), 30, "the slot is free")


def test_the_slots_of_a_quiet_server_follow_by_time(database_url):
    with closing(Shop(database_url, TABLE)) as shop:
        reading = caught_up(shop)
        retention = WalRetention(SqlTarget((APP, NAME), shop.url, TABLE), kept_s=0.2)
        shop.close_later(retention).hold()
        oldest = (
            "SELECT min(restart_lsn - '0/0') FROM pg_replication_slots"
            " WHERE database = current_database()"
        )
        published = reading.cursor.position.lsn

        def have_followed():
            shop.run("CHECKPOINT")
            reading.poll()
            assert retention.checkpoint() is not None
            _release(retention, reading.cursor)
            return shop.run(oldest)[0][0] > published

        wait_until(have_followed, 60, "the slot and its copy pass the published WAL")


def test_the_wal_proposer_of_neon_is_no_standby(database_url):
    with psycopg.connect(database_url, autocommit=True) as conn:
        for slot, is_listed in [("wal_proposer_slot", False), ("absent_standby", True)]:
            conn.execute("SELECT pg_create_physical_replication_slot(%s)", [slot])
            names = [one.name for one in followers_of(conn, "bridge")]
            conn.execute("SELECT pg_drop_replication_slot(%s)", [slot])
            assert (slot in names) == is_listed


def test_a_holder_that_was_disconnected_holds_again_and_yields_to_uninstall(database_url):
    with closing(Shop(database_url, TABLE)) as shop:
        retention = shop.retention()
        retention.hold()
        first = _slot(shop, "active_pid")
        shop.run("SELECT pg_terminate_backend(%s)", first)

        def is_held_again():
            retention.hold()
            return _slot(shop, "active_pid") not in (None, first)

        wait_until(is_held_again, 30, "the slot is held again")
        shop.installer().uninstall(None, drop_events=False)
        assert shop.slots() == []


def test_a_holder_is_no_synchronous_standby_and_lets_the_server_shut_down(private_postgres):
    server = private_postgres({"synchronous_standby_names": "*", "synchronous_commit": "local"})
    with closing(Shop(server.create_database(), TABLE)) as shop:
        reading, retention = caught_up(shop), shop.retention()
        reading.journal.close()
        retention.hold()
        _release(retention, reading.cursor)
        retention.hold()
        replied = (
            "SELECT flush_lsn, sync_state FROM pg_stat_replication WHERE write_lsn IS NOT NULL"
        )
        wait_until(lambda: shop.run(replied) == [(None, "async")], 30, "the holder has replied")
        shop.fill("p", 2, 2)
        server.stop()
        server.start()
        with psycopg.connect(shop.url) as conn:  # only crash recovery leaves a replay position
            assert conn.execute("SELECT pg_last_wal_replay_lsn()").fetchone() == (None,)


def test_running_transactions_are_logged_without_waiting_for_them(database_url):
    with closing(Shop(database_url, TABLE)) as shop, psycopg.connect(database_url) as long:
        long.execute("SELECT pg_current_xact_id()")
        [(before,)] = shop.run("SELECT pg_current_wal_insert_lsn()::text")
        log_running_transactions(database_url, "bridge purge")
        assert shop.run("SELECT pg_current_wal_flush_lsn() > %s::pg_lsn", before) == [(True,)]
        slots = "SELECT 1 FROM pg_replication_slots WHERE database = current_database()"
        wait_until(lambda: len(shop.run(slots)) == 1, 30, "the temporary slot is gone")


@pytest.mark.stores
@pytest.mark.parametrize("hurries", [True, pytest.param(False, marks=pytest.mark.slow)])
def test_rows_deleted_before_they_were_read_survive_a_promotion_on_version_17(monkeypatch, hurries):
    monkeypatch.setattr("bridge.journals.postgres.wal.retention.advancing._URGENT_KEPT_S", 0)
    monkeypatch.setenv("BRIDGE_TEST_POSTGRES_VERSION", "17")
    with primary_server() as primary, closing(Shop(primary.create_database(), TABLE)) as shop:
        [[name]] = shop.slots()
        with psycopg.connect(shop.url, replication="database", autocommit=True) as walsender:
            walsender.pgconn.exec_(f"ALTER_REPLICATION_SLOT {name} (FAILOVER false)".encode())
        assert any("not a failover slot" in one.what for one in shop.installer().inspect().warnings)
        shop.installer().install(None)
        assert _slot(shop, "failover")
        shop.run("SELECT pg_create_physical_replication_slot('standby')")
        settings = (
            "primary_slot_name=standby",
            "hot_standby_feedback=on",
            "sync_replication_slots=on",
        )
        with standby_of(primary, *settings) as standby:
            reading = caught_up(shop)
            target = SqlTarget((APP, NAME), shop.url, TABLE)
            retention = WalRetention(target, kept_s=3_600 if hurries else 0)
            shop.close_later(retention).hold()
            url = standby.server.url(shop.url.rpartition("/")[2])

            def is_copied():
                if hurries:
                    retention.is_urgent()
                else:
                    shop.run("SELECT pg_log_standby_snapshot()")
                shop.run("SELECT pg_current_xact_id()")
                reading.poll()
                _release(retention, reading.cursor)
                with psycopg.connect(url) as conn:
                    return conn.execute(_SLOT.format("synced")).fetchone()

            wait_until(is_copied, 120, "the standby has a copy of the slot")
            shop.fill("gone", 1, 20)
            shop.run("DELETE FROM events")
            standby.follow()
            primary.kill()
            standby.promote()
            shop.url = url
            reading.restart()
            assert keys(reading.poll()) == [("gone", n) for n in range(1, 21)]


@pytest.mark.stores
def test_a_new_standby_is_assumed_to_wait_even_without_pg_monitor(monkeypatch):
    monkeypatch.setenv("BRIDGE_TEST_POSTGRES_VERSION", "17")
    new_s = "bridge.journals.postgres.wal.retention.standby_wait._NEW_S"
    with primary_server() as primary, closing(Shop(primary.create_database(), TABLE)) as shop:
        [[slot]], wait = shop.slots(), StandbyWait()
        shop.run("SELECT pg_create_physical_replication_slot('standby')")
        shop.run("CREATE ROLE relay REPLICATION")
        with psycopg.connect(shop.url, autocommit=True) as conn:
            conn.execute("SET ROLE relay")
            assert not wait.check(conn, slot)
            with standby_of(primary, "primary_slot_name=standby"):  # it reports no waiting copy
                age = "SELECT backend_start FROM pg_stat_replication"
                assert set(conn.execute(age)) == {(None,)}
                assert wait.check(conn, slot)
                monkeypatch.setattr(new_s, 0)
                assert not wait.check(conn, slot)
