"""Runs the relay's clean-up in the test's process, one step at a time."""

from contextlib import closing

from bridge.config import load_config
from bridge.journals.postgres.db.durability import lsn_text
from bridge.journals.registry import open_outbox_table
from bridge.kafka.client.brokers import brokers_of
from bridge.relay.clean_up_proof import ProofReader
from bridge.relay.process.clean_up.cleaner import CleanUpSettings, TableCleaner
from bridge.relay.process.outbox_purger import published_by_all
from bridge.relay.shard.runtime import ThreadRuntime
from tests.waiting import wait_until


def table_of(stage):
    return closing(open_outbox_table(load_config(stage.bridge.config, {}), "orders"))


def cleaner_of(stage, table):
    config = load_config(stage.bridge.config, {})
    proof = ProofReader(config, "orders", brokers_of(config))
    settings = CleanUpSettings.of(config.journals["orders"])
    return TableCleaner(lambda: table, proof, ThreadRuntime(), settings)


def clean_up(stage, move_cursors=None):
    """List the old rows, let the cursors pass them, and delete those that may go.

    Args:
        move_cursors: by default, a relay that publishes one more row with the key `last`. An idle
            relay would take 10 s to move its cursor.
    """
    with table_of(stage) as table:
        cleaner = cleaner_of(stage, table)
        cleaner.step()
        _move_cursors(stage, move_cursors)
        cleaner.step()


def _move_cursors(stage, move):
    if move is None:
        stage.add("last")
        stage.drain()
    else:
        move()


def left_by_clean_up(stage):
    """Return the keys of the rows that a round of the clean-up leaves."""
    clean_up(stage)
    return [key for key in stage.keys_in_table() if key != "last"]


def release_read_log(stage, move_cursors=None):
    """Let the server drop the log that all cursors have passed, as an hour's traffic would."""
    config = load_config(stage.bridge.config, {})
    if stage.is_postgres:
        progress = published_by_all(config, "orders", brokers_of(config))
        stage.sql(
            "SELECT pg_replication_slot_advance(slot_name, CAST(:lsn AS pg_lsn)) "
            "FROM pg_replication_slots WHERE database = current_database() AND NOT temporary "
            "AND confirmed_flush_lsn < CAST(:lsn AS pg_lsn)",
            lsn=lsn_text(progress.cursor.position.lsn),
        )
        return
    stage.sql("FLUSH BINARY LOGS")
    newest = stage.sql("SHOW BINARY LOGS")[-1][0]
    _move_cursors(stage, move_cursors)

    def is_purged():
        stage.sql(f"PURGE BINARY LOGS TO '{newest}'")
        return stage.sql("SHOW BINARY LOGS")[0][0] == newest

    wait_until(is_purged, 60, "the older logs are purged")
