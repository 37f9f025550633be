"""Causes in the WAL and the binary log. The application deletes the rows of the key `gone`."""

import re

from tests.hints.table import COMMANDS, stops_with
from tests.integration.backups import lose_log
from tests.waiting import wait_until

_COPY = "CREATE TABLE copy (LIKE outbox INCLUDING ALL)"


def _slot(scene):
    return scene.sql("SELECT pubname FROM pg_publication")[0][0]


def _leave_in_the_log(scene):
    """Write events that only the log has. Rows that bypass it may overtake them."""
    scene.late |= {("gone", scene.add("gone", delete=True)), ("a", 2)}


@stops_with("log-lost", "wal wal+now wal+store wal+store+now")
@stops_with("log-lost", "binlog binlog+now binlog+store binlog+store+now")
def dropped_log(scene):
    if scene.journal.get("start"):
        scene.add("old")
    scene.begin()
    scene.add("gone", delete=True, arrives=False)
    lose_log(scene)
    scene.add()
    checked = scene.bridge.end_of_call("check", "--connect").out
    assert "reanchor" not in checked or "--drop-events" in checked, checked


@stops_with("log-lost", "wal")
def dropped_log_of_one_of_two_journals(scene):
    dropped_log(scene)
    other = {"url": scene.url, "layout": "bridge", "topics": {"name": "{app}-other.{tag}"}}
    scene.set("journals", other=other)


@stops_with("log-lost", "wal binlog")
def dropped_log_before_the_first_start(scene):
    scene.bridge.call("init")
    scene.add()
    lose_log(scene)
    scene.bridge.call("init")


@stops_with("database-changed", "wal")
def dropped_log_and_the_init_hook(scene):
    dropped_log(scene)
    scene.bridge.call("init")


@stops_with("log-lost", "binlog binlog+store", in_ci="binlog+store")
def purged_log(scene):
    scene.begin()
    scene.server.purge_log()
    scene.add("gone", delete=True)
    scene.add()


@stops_with("log-lost", "wal", servers="own database")
def invalidated_slot(scene):
    scene.begin()
    scene.alter_system("max_slot_wal_keep_size", "0")
    lost = "SELECT 1 FROM pg_replication_slots WHERE wal_status = 'lost'"
    switch = "SELECT pg_logical_emit_message(false, 'x', 'x'), pg_switch_wal()"
    wait_until(lambda: scene.sql(switch, "CHECKPOINT", lost), 60, "the slot is lost")
    scene.alter_system("max_slot_wal_keep_size", "DEFAULT")


@stops_with("log-lost", "wal wal+store")
def advanced_slot(scene):
    scene.begin()
    scene.sql("SELECT pg_replication_slot_advance(:slot, pg_current_wal_lsn())", slot=_slot(scene))
    scene.add("gone", delete=True)
    scene.late.add(("gone", 1))
    scene.add()


@stops_with("log-lost", "wal wal+now wal+store", in_ci="wal")
def changed_publication(scene):
    scene.begin()
    _leave_in_the_log(scene)
    scene.sql(f"ALTER PUBLICATION {_slot(scene)} DROP TABLE outbox")
    scene.add()
    scene.sql(f"ALTER PUBLICATION {_slot(scene)} ADD TABLE outbox")
    _leave_in_the_log(scene)


@stops_with("log-lost", "wal")
def another_table_in_the_publication(scene):
    """No row has bypassed the log, so none is late."""
    scene.begin()
    scene.sql(_COPY, f"ALTER PUBLICATION {_slot(scene)} ADD TABLE copy")
    scene.add("foreign", table="copy", arrives=False)
    scene.add(delete=True)
    scene.add()


@stops_with("log-lost", "wal wal+store")
def dropped_publication(scene):
    scene.begin()
    scene.sql(f"DROP PUBLICATION {_slot(scene)}")
    scene.add()
    return {"this gives up the slot's events of deleted rows": lambda: None, COMMANDS: None}


def _swap(scene):
    renames = "ALTER TABLE outbox RENAME TO old", "ALTER TABLE copy RENAME TO outbox"
    scene.sql(_COPY, "INSERT INTO copy SELECT * FROM outbox", *renames, "DROP TABLE old")
    scene.add()


@stops_with("log-lost", "wal wal+store", in_ci="wal+store")
def swapped_table(scene):
    scene.begin()
    _leave_in_the_log(scene)
    _swap(scene)


@stops_with("log-lost", "wal wal+store")
def swapped_table_that_has_every_row(scene):
    scene.begin()
    _swap(scene)


@stops_with("log-lost", "wal")
def child_table(scene):
    scene.begin()
    scene.sql("CREATE TABLE child () INHERITS (outbox)")
    scene.add("child", table="child")
    _leave_in_the_log(scene)


def _begin_partitioned(scene):
    scene.sql(
        "ALTER TABLE outbox RENAME TO part",
        "CREATE TABLE outbox (LIKE part) PARTITION BY LIST (aggregateid)",
        "CREATE TABLE rest PARTITION OF outbox DEFAULT",
    )
    scene.begin()
    _leave_in_the_log(scene)


@stops_with("log-lost", "wal")
def partition_attached_with_rows(scene):
    _begin_partitioned(scene)
    scene.add("b", table="part")
    scene.sql("ALTER TABLE outbox ATTACH PARTITION part FOR VALUES IN ('b')")
    _leave_in_the_log(scene)


@stops_with("log-lost", "wal")
def unlogged_partition(scene):
    _begin_partitioned(scene)
    scene.sql("CREATE UNLOGGED TABLE fast PARTITION OF outbox FOR VALUES IN ('b')")
    scene.add("b")
    return {
        "make fast a logged table": lambda: scene.sql("ALTER TABLE fast SET LOGGED"),
        COMMANDS: None,
    }


@stops_with("log-unreadable", "binlog")
def statement_logged_as_text(scene):
    scene.begin()
    insert = """INSERT INTO outbox VALUES ('e', 'order', 'b', 'Changed', '{"n": 1}')"""
    scene.sql("SET binlog_format = STATEMENT", insert)
    scene.expected["b"] = [1]
    scene.add("gone", delete=True)


@stops_with("log-unreadable", "wal")
def column_that_waiting_rows_lack(scene):
    scene.begin()
    scene.add("gone", delete=True)
    scene.sql("ALTER TABLE outbox ADD body jsonb")
    scene.set(columns={"payload": "body"})
    return {"make `columns` name them as they were": lambda: scene.set(columns={})}


@stops_with("log-unreadable", "wal")
def column_that_cannot_be_named_as_it_was(scene):
    column_that_waiting_rows_lack(scene)
    scene.sql("UPDATE outbox SET body = payload")
    del scene.expected["gone"]

    def give_up():
        slot, commands = re.search(r"drop the replication slot (\w+), (.*)", scene.hint).groups()
        scene.sql("SELECT pg_drop_replication_slot(:slot)", slot=slot)
        scene.run_commands(commands)
        scene.sql("""ALTER TABLE outbox ALTER body SET DEFAULT '{"n": 3}'""")  # the next event

    return {"give up the waiting events of deleted rows": give_up}


def _lose_cursors_of_an_advanced_slot(scene):
    scene.begin()
    scene.drain()
    scene.sql("SELECT pg_replication_slot_advance(:slot, pg_current_wal_lsn())", slot=_slot(scene))
    scene.late |= {(key, scene.add(key, delete=True)) for key in ("gone", "a")}
    scene.add()
    scene.admin.delete_topic(f"{scene.app}--orders--cursors")


@stops_with("cursor-lost", "wal+store")
def deleted_cursors_of_an_advanced_slot(scene):
    _lose_cursors_of_an_advanced_slot(scene)


@stops_with("transaction-blocks", "wal+store", servers="own database")
def open_transaction_after_a_reset(scene):
    _lose_cursors_of_an_advanced_slot(scene)
    scene.admin.delete_topic(scene.topic)
    blocker = scene.stack.enter_context(scene.engine.connect())
    blocker.exec_driver_sql("SELECT pg_current_xact_id()")
    return {"end it": blocker.close, COMMANDS: None}
