"""The inspection of a server and its replication slot for the `wal` ordering."""

from collections.abc import Iterator

from psycopg import sql

from bridge.journals.ports.findings import Finding, error, warning
from bridge.journals.postgres.db.catalog import Connection
from bridge.journals.postgres.db.refusals import may_replicate, refusal
from bridge.journals.postgres.db.statements import load
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.db.timelines import REPLICATION_HINT
from bridge.journals.postgres.db.wal_functions import LOGICAL_HINT
from bridge.journals.postgres.wal.publication.member_watch import check_renamed
from bridge.journals.postgres.wal.publication.table_watch import tables_of
from bridge.journals.postgres.wal.publication.unlisted_tables import check_unlisted
from bridge.journals.postgres.wal.slot import SEALED_HINT, SEALED_KEY, WalDatabase, damage, remedy
from bridge.journals.shared.messages import SAMPLED_ENTITIES

__all__ = ["check_log", "check_publisher", "check_replication", "check_server"]

LOW_BYTES = 1_073_741_824
"""With less retained WAL than this, a short outage of relays or brokers can lose the slot."""

_NEEDED = 2
"""Slots, and WAL senders, for a relay with one shard."""

_SPARE_SLOTS = 2
"""Temporary copies of the slot: one for a shard's relay, one for an operator's command."""


def check_log(conn: Connection, table: JournalTable) -> Iterator[Finding]:
    """Check the server, and then the slot."""
    database = WalDatabase(conn, table)
    yield from check_server(conn)
    if found := tables_of(database).problem(table.display_name):
        yield found
    slot = database.recorded_slot()
    if slot is None:
        yield error(
            f"no replication slot was created for {table.display_name}", "run `bridge init`"
        )
    elif (why := damage(slot, now := database.slot_status())) is not None:
        yield error(f"{table.display_name}: {why}", remedy(now))
    elif database.read_state(SEALED_KEY):  # the re-anchor that ends it must be able to read
        what = f"{table.display_name} is sealed for an upgrade, and refuses new events"
        yield Finding("error", what, SEALED_HINT, stops_relay=False)
    else:
        if database.slot_status().failover is False:
            what = f"{database.slot} is not a failover slot, so no standby can copy it"
            yield warning(what, "run `bridge init`")
        if table.layout.sequence_nr is None:
            yield from check_renamed(database)
            yield from check_unlisted(database)
        else:
            yield from _check_compaction(database)


def _check_compaction(database: WalDatabase) -> Iterator[Finding]:
    """Warn of events deleted before the slot was created; later ones still arrive from the WAL."""
    row = database.execute("cut_before", limit=sql.Literal(SAMPLED_ENTITIES)).fetchone()
    if row is not None:
        yield warning(
            f"{database.table.display_name} was compacted before `bridge init` (entity {row[0]!r} "
            f"started with event {row[1]}): the events deleted by then are not published",
            "ignore this if no consumer needs them: events that are deleted later are still "
            "published, from the WAL",
        )


def check_replication(conn: Connection, role: str) -> Iterator[Finding]:
    """Try whether the current role, whose name is `role`, may use a slot."""
    if not may_replicate(conn):
        yield error(f"role {role} may not replicate", REPLICATION_HINT)


def check_publisher(conn: Connection, table: JournalTable) -> Iterator[Finding]:
    """Try to create the publication that a pattern needs, and roll that back."""
    if not table.is_pattern:
        return
    with conn.transaction(force_rollback=True):
        why = refusal(conn, load("trials")["publish_all"])
    if why:
        yield error(
            f"{table.display_name} needs a publication FOR ALL TABLES, which role "
            f"{conn.info.user} may not create ({why})",
            "run `bridge init --relay-role …` as a superuser, or the provider's administrator",
            code="database-privilege",
        )


def check_server(conn: Connection) -> Iterator[Finding]:
    """Check the settings, and the current role's privileges."""
    settings = conn.execute(load("trials")["wal_settings"].encode())
    [(level, keep, free, idle_limit, slots, senders)] = settings
    if level != "logical":
        yield error(f"the server has wal_level={level}, ordering wal needs logical", LOGICAL_HINT)
    yield from check_replication(conn, conn.info.user)
    if slots < _NEEDED:
        yield error(
            f"max_replication_slots is {slots}: the journal needs one, and each reader another",
            "raise max_replication_slots, and max_wal_senders with it",
            code="database-settings",
        )
    elif senders < _NEEDED:
        yield warning(
            f"max_wal_senders is {senders}: a relay takes one for each shard and one that keeps "
            "the slot active, and each command that queries the journal takes another",
            "raise max_wal_senders",
        )
    elif free < _SPARE_SLOTS:
        yield warning(
            f"{free} of max_replication_slots are free; each shard's relay and each command that "
            "queries the journal takes one",
            "raise max_replication_slots, and max_wal_senders with it",
        )
    if idle_limit is not None:
        yield warning(
            f"idle_replication_slot_timeout is {idle_limit}: the server invalidates the journal's "
            "slot when no relay runs for that long",
            "set it to 0, or above the longest time for which relays may be down",
        )
    if keep is not None and keep < LOW_BYTES:
        yield warning(
            f"max_slot_wal_keep_size is {keep // 1_048_576} MB: a relay that is down while more "
            "than that is written loses its slot",
            "raise it to the space that the disk can spare",
        )
