"""The WAL senders of a relay never count as standbys, and do not outlive their relay's turn."""

from contextlib import closing

import psycopg
import pytest

from bridge.errors import UnavailableError
from bridge.journals.ports.outbox import PurgeCheckpoint
from bridge.journals.postgres.wal.retention import slot_copy
from bridge.journals.postgres.wal.retention.flush_limit import FlushLimit
from bridge.journals.postgres.wal.stream import connection
from bridge.journals.postgres.wal.stream.connection import WalStream
from bridge.journals.postgres.wal.stream.decoding import Decoder
from tests.contracts.journal_subject import keys
from tests.journals.postgres.wal.test_journal import TABLE, Shop, caught_up
from tests.waiting import wait_until

_SLOTS = """SELECT {} FROM pg_replication_slots
    WHERE database = current_database() AND temporary = %s"""
_CONFIRMED = _SLOTS.format("(confirmed_flush_lsn - '0/0')::bigint")
_SENDERS = _SLOTS.format("active_pid")


def _advance(shop, reading, retention):
    """Let the slot, and then the reader's copy, follow the cursor."""
    published = reading.cursor.position.lsn
    retention.release(PurgeCheckpoint("", ""), reading.cursor, [])
    retention.purge()
    retention.hold()

    def have_followed():
        reading.poll()
        return shop.run(_CONFIRMED, False) == shop.run(_CONFIRMED, True) == [(published,)]

    wait_until(have_followed, 30, "the slot and its copy advance")


def test_no_commit_is_acknowledged_for_a_relay(private_postgres, monkeypatch):
    monkeypatch.setattr(slot_copy, "REPLACE_AFTER_S", 0)
    monkeypatch.setattr(slot_copy, "REPLACE_AFTER_BYTES", -(2**40))
    server = private_postgres({"synchronous_standby_names": "*", "synchronous_commit": "local"})
    with closing(Shop(server.create_database(), TABLE)) as shop:
        reading, retention = caught_up(shop), shop.retention()
        retention.hold()
        with closing(psycopg.connect(shop.url, autocommit=True)) as writer:
            writer.execute("SET synchronous_commit = on")
            writer.pgconn.send_query(b"INSERT INTO events VALUES ('p', 2, '{}', 'a', 2)")
            assert keys(wait_until(reading.poll, 30, "the commit is read")) == [("p", 2)]
            _advance(shop, reading, retention)
            waiting = "SELECT wait_event FROM pg_stat_activity WHERE pid = %s"
            assert shop.run(waiting, writer.info.backend_pid) == [("SyncRep",)]
        states = shop.run("SELECT DISTINCT flush_lsn, sync_state FROM pg_stat_replication")
        assert states == [(None, "async")]
        assert shop.run(_SENDERS, False) != [(None,)]


@pytest.mark.parametrize("level", ["on", "remote_write"])
def test_a_setting_that_changes_during_an_advance_releases_no_commit(
    private_postgres, monkeypatch, level
):
    server = private_postgres({"synchronous_commit": "local"})
    confirm, sent = WalStream.confirm, []

    def set_names(names):
        with psycopg.connect(shop.url, autocommit=True) as conn:
            conn.execute(f"ALTER SYSTEM SET synchronous_standby_names = '{names}'")
            conn.execute("SELECT pg_reload_conf()")
        # A new session has the value only after every process was signalled.
        wait_until(lambda: shop.run("SHOW synchronous_standby_names") == [(names,)], 30, "a reload")

    def confirm_late(stream, lsn, reached):
        set_names("*")
        confirm(stream, lsn, reached)
        sent.append(lsn)
        wait_until(lambda: (lsn,) in shop.run(_CONFIRMED, False), 30, "the position arrives")
        set_names("absent")

    def purge():
        retention.release(PurgeCheckpoint("", ""), reading.cursor, [])
        retention.purge()

    with closing(Shop(server.create_database(), TABLE)) as shop:
        reading, retention = caught_up(shop), shop.retention()
        retention.hold()
        set_names("absent")
        shop.run("CHECKPOINT")  # commits wait once the checkpointer has reloaded
        monkeypatch.setattr(WalStream, "confirm", confirm_late)
        with psycopg.connect(shop.url) as earlier:
            earlier.execute("SELECT pg_current_xact_id()")
            purge()
        before = reading.cursor.position.lsn
        with closing(psycopg.connect(shop.url, autocommit=True)) as writer:
            writer.execute(f"SET synchronous_commit = {level}")
            writer.pgconn.send_query(b"INSERT INTO events VALUES ('p', 2, '{}', 'a', 2)")
            waiting = "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
            wait_until(lambda: shop.run(waiting), 30, "the commit waits")
            assert keys(wait_until(reading.poll, 30, "the commit is read")) == [("p", 2)]
            holder = retention._holder
            wait_until(lambda: holder._reached >= reading.cursor.position.lsn, 30, "it is received")
            purge()
            purge()
            assert (bool(shop.run(waiting)), sent) == (True, [before])
            shop.run("SELECT pg_cancel_backend(%s)", writer.info.backend_pid)
        wait_until(lambda: purge() or reading.cursor.position.lsn in sent, 30, "the slot goes on")


def test_a_copy_follows_the_slot_on_its_connection_and_keeps_no_flush_position(database_url):
    with closing(Shop(database_url, TABLE)) as shop:
        reading, retention = caught_up(shop), shop.retention()
        retention.hold()
        senders = shop.run(_SENDERS, True) + shop.run(_SENDERS, False)
        _advance(shop, reading, retention)
        assert shop.run(_SENDERS, True) + shop.run(_SENDERS, False) == senders
        flushed = "SELECT flush_lsn FROM pg_stat_replication WHERE pid = ANY(%s)"
        pids = [pid for (pid,) in senders]
        wait_until(lambda: shop.run(flushed, pids) == [(None,)] * 2, 30, "no position is left")


@pytest.mark.parametrize(
    ("names", "is_safe"),
    [
        ("", True),
        ('FIRST 1 (bridge_db_1, "bridge-db-2")', True),
        ("*", False),
        ('ANY 2 (a, "*")', False),
        ('"Bridge relay shop/orders log"', False),
    ],
)
def test_the_names_that_may_match_a_sender(names, is_safe):
    class Server:
        def execute(self, query):
            return [(names,)] if "current_setting" in str(query) else []

    assert FlushLimit().allowed(Server(), 7) == (7 if is_safe else None)


def test_a_successor_ends_the_senders_of_a_frozen_relay(database_url):
    with closing(Shop(database_url, TABLE)) as shop:
        frozen = caught_up(shop)
        shop.retention().hold()
        before = shop.run(_SENDERS, True) + shop.run(_SENDERS, False)
        successor = frozen.twin()
        successor.restart()
        shop.retention().hold()

        def are_replaced():
            now = shop.run(_SENDERS, True) + shop.run(_SENDERS, False)
            return len(now) == 2 and not {(None,), *before} & {*now}

        wait_until(are_replaced, 30, "only the successor has senders")
        shop.fill("p", 2, 2)
        assert keys(successor.poll()) == [("p", 2)]
        with pytest.raises(UnavailableError):
            frozen.poll()


def test_the_servers_own_time_out_ends_a_frozen_reader(database_url):
    with psycopg.connect(database_url, autocommit=True) as conn:
        conn.execute(f'ALTER DATABASE "{conn.info.dbname}" SET wal_sender_timeout = 3000')
    with closing(Shop(database_url, TABLE)) as shop:
        reading = caught_up(shop)
        wait_until(lambda: shop.run(_SENDERS, True) == [], 60, "the sender ends")
        shop.fill("p", 2, 2)
        reading.restart()
        assert keys(reading.poll()) == [("p", 2)]


def test_a_reader_that_seeks_through_a_transaction_replies_unasked(database_url, monkeypatch):
    """Otherwise `wal_sender_timeout` ends a slow seek, at each attempt."""
    steps = []

    def recorded(step, method):
        return lambda *arguments, **options: steps.append(step) or method(*arguments, **options)

    with closing(Shop(database_url, TABLE)) as shop:
        reading = caught_up(shop)
        shop.fill("p", 2, 100)
        assert len(reading.poll()) == 99
        monkeypatch.setattr(connection, "_REPLY_S", -1)  # a reply is always due
        monkeypatch.setattr(WalStream, "_send", recorded("reply", WalStream._send))
        monkeypatch.setattr(Decoder, "decode", recorded("row", Decoder.decode))
        reading.restart()
    assert steps.count("row") == 100
    assert "row row" not in " ".join(steps)
