"""Check that a Cassandra keyspace is prepared for the relay, and report risks."""

from collections.abc import Iterator

from cassandra.cluster import Session

from bridge.errors import shortened
from bridge.journals.cassandra.table import SET_PARTITION_SIZE, CassandraTable
from bridge.journals.ports.findings import Finding, Inspection, error
from bridge.journals.shared.messages import SAMPLED_ENTITIES, deletes_without_feed
from bridge.writer.cassandra.driver import bound

__all__ = ["has_table", "inspect", "wrong_columns"]

_SAMPLED = 200


def inspect(session: Session, table: CassandraTable) -> Inspection:
    return Inspection(tuple(_findings(session, table)))


def wrong_columns(session: Session, table: CassandraTable) -> list[Finding]:
    """Describe how the tables differ from the layout; tables that `init` creates may be absent."""
    wanted = table.columns
    found = {name: _columns(session, table, name) for name in wanted}
    if table.layout == "bridge" and not found[table.table]:
        return []
    problems = [
        f"table {name} in keyspace {table.keyspace} lacks {', '.join(sorted(columns - there))}"
        if (there := found[name])
        else f"there is no table {name} in keyspace {table.keyspace}"
        for name, columns in wanted.items()
        if columns - found[name]
    ]
    hint = "correct keyspace, layout and table in the configuration"
    return [error(problem, hint) for problem in problems]


def has_table(session: Session, table: CassandraTable, name: str) -> bool:
    return bool(_columns(session, table, name))


def _findings(session: Session, table: CassandraTable) -> Iterator[Finding]:
    problems = wrong_columns(session, table)
    yield from problems
    missing = [name for name in (table.table, "bridge_state") if not _columns(session, table, name)]
    if missing:
        yield error(f"{' and '.join(missing)} not created yet", "run `bridge init`")
    if table.layout != "bridge" and not problems:
        yield from _third_party_risks(session, table)


def _third_party_risks(session: Session, table: CassandraTable) -> Iterator[Finding]:
    sample = f"SELECT partition_nr, sequence_nr FROM {table.full_name} LIMIT {_SAMPLED}"
    for partition, number in session.execute(sample):
        if problem := table.misplaced(number, partition):
            yield error(problem, SET_PARTITION_SIZE)
            return
    yield from _compaction(session, table)


def _compaction(session: Session, table: CassandraTable) -> Iterator[Finding]:
    if table.is_akka:
        recorded = session.execute(f"{table.statement('metadata')} LIMIT {SAMPLED_ENTITIES}")
        if any(deleted_to for _, deleted_to in recorded):
            yield deletes_without_feed(f"table {table.table}", f"{table.metadata_table} says so")
            return
    firsts = (
        f"SELECT persistence_id, partition_nr, sequence_nr FROM {table.full_name} "
        f"PER PARTITION LIMIT 1 LIMIT {SAMPLED_ENTITIES}"
    )
    for persistence_id, partition, number in session.execute(firsts):
        # Akka may put the last events of one partition at the start of the next.
        if number and number > partition * table.partition_size + 1:
            entity = shortened(repr(persistence_id))
            yield deletes_without_feed(
                f"table {table.table}", f"entity {entity} lacks event {number - 1}"
            )
            return


def _columns(session: Session, table: CassandraTable, name: str) -> set[str]:
    statement = bound(session, table.state("columns"), (table.keyspace, name))
    return {column for (column,) in session.execute(statement)}
