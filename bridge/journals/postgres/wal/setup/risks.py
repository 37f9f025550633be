"""The risks of reading a journal from the WAL of this server."""

from collections.abc import Iterator

from bridge.journals.ports.risks import Risk
from bridge.journals.postgres.db.catalog import Connection
from bridge.journals.postgres.db.refusals import attempt
from bridge.journals.postgres.db.statements import load
from bridge.journals.postgres.db.table import JournalTable
from bridge.layouts.marks import is_updated_later

__all__ = ["wal_risks"]

_FILE = "risks"
_SYNCHRONIZES_SLOTS = 170_000

_LIMIT = (
    "run `ALTER SYSTEM SET max_slot_wal_keep_size = '10GB'`, or with what the disk can spare, and "
    "`SELECT pg_reload_conf()`; on a managed service, set that parameter"
)
_TRIGGER = "replace `ordering: wal` with `install: outbox`"
_SYNCHRONIZE = (
    "on each standby set sync_replication_slots = on, hot_standby_feedback = on, a "
    "primary_slot_name, and a dbname in primary_conninfo"
)


def wal_risks(conn: Connection, table: JournalTable) -> Iterator[Risk]:
    """Yield the risks of the server, and of the journal's tables that exist."""
    if conn.execute("SHOW max_slot_wal_keep_size").fetchone() == ("-1",):
        what = (
            "max_slot_wal_keep_size has no limit: while no relay publishes, the server keeps its "
            "write-ahead log until its disk is full"
        )
        yield Risk("unlimited-slot", what, _LIMIT)
    yield from _standbys_without_slot(conn)
    yield from _moving_rows(conn, table)


def _standbys_without_slot(conn: Connection) -> Iterator[Risk]:
    match attempt(conn, load(_FILE)["standbys"]):
        case [(standbys, synchronizing)] if standbys <= synchronizing:
            return
        case str(why):
            evidence = f"role {conn.info.user} cannot see whether a standby gets the slot ({why})"
        case _:
            evidence = "the server has a standby that does not get the replication slot"
    what = f"{evidence}: its promotion loses the events that were deleted before they were read"
    if conn.info.server_version >= _SYNCHRONIZES_SLOTS:
        remedy = _SYNCHRONIZE
    else:
        remedy = "upgrade to PostgreSQL 17, whose standbys can copy slots, or use the trigger"
    yield Risk("standby-without-slot", what, remedy)


def _moving_rows(conn: Connection, table: JournalTable) -> Iterator[Risk]:
    """The WAL has an UPDATE that changes a row's partition as a DELETE and an INSERT."""
    schemas, names = [schema for schema, _ in table.tables], [name for _, name in table.tables]
    for name, column in conn.execute(load(_FILE)["partition_keys"].encode(), [schemas, names]):
        if is_updated_later(table.layout, column):
            what = f"an UPDATE of {column} moves a row of {name} to another partition"
            yield Risk("moving-rows", f"{what}, which publishes it again", _TRIGGER)
            return
