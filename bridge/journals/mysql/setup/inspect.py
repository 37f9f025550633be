"""Check that a database is prepared for the relay, and that the user has the privileges."""

from collections.abc import Iterator

from bridge.errors import shortened
from bridge.journals.mysql.binlog.setup.checks import check_log
from bridge.journals.mysql.db.catalog import columns, engine_of
from bridge.journals.mysql.db.durability import log_positions
from bridge.journals.mysql.db.id_holders import replication_runs
from bridge.journals.mysql.db.open_transactions import can_list_transactions
from bridge.journals.mysql.db.required_columns import (
    has_unique_key,
    lossy_columns,
    merges_ids,
    wrong_columns,
    wrong_copies,
)
from bridge.journals.mysql.db.server import check_server, server_variables
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.state import is_read_only
from bridge.journals.mysql.db.statements import load
from bridge.journals.mysql.db.table import (
    BEFORE_TABLE,
    PURGED_TABLE,
    STATE_TABLE,
    TAGS_TABLE,
    MysqlTable,
    quoted,
)
from bridge.journals.mysql.setup.trigger_check import Triggers
from bridge.journals.mysql.setup.unnumbered_events import check_keys
from bridge.journals.ports.findings import (
    Finding,
    Inspection,
    Outdated,
    error,
    no_unique_key,
    warning,
)
from bridge.journals.shared.messages import SAMPLED_ENTITIES, compacted
from bridge.journals.shared.rows.required_columns import check_journal

__all__ = ["check_primary", "inspect", "preconditions", "require_fit"]

_INIT = "run `bridge init`"
_MISSING = f"{_INIT}. The server hides a table from a user without privileges: add --relay-role"


def inspect(session: MysqlSession, table: MysqlTable) -> Inspection:
    """Check everything that the relay depends on, as the current user, without changing
    anything.
    """
    return Inspection(tuple(_findings(session, table)))


def require_fit(session: MysqlSession, table: MysqlTable) -> None:
    """Raise `SetupError` if the inspection finds an error."""
    inspect(session, table).require_fit()


def preconditions(session: MysqlSession, table: MysqlTable) -> Iterator[Finding]:
    """Report what `init` cannot fix. `init` refuses the first error, and `check` lists all."""
    found = columns(session, table.table)
    wrong = wrong_columns(found, table) if found else None
    yield from check_journal(table.table, table.layout, wrong)
    if table.reader is not None:
        yield from check_log(session, table)


def check_primary(session: MysqlSession) -> Iterator[Finding]:
    """Check the server's version, settings and role, which no installation changes."""
    variables = server_variables(session)
    if is_read_only(session):  # also by innodb_read_only
        variables["read_only"] = "ON"
    yield from check_server(variables, reports_flushed=log_positions(session) is not None)
    yield from _check_not_replica(session)


def _findings(session: MysqlSession, table: MysqlTable) -> Iterator[Finding]:
    yield from check_primary(session)
    yield from preconditions(session, table)
    if table.reader is None:
        yield from _check_process_privilege(session)
    elif engine_of(session, BEFORE_TABLE) is None:
        yield error(f"table {BEFORE_TABLE} does not exist", _MISSING)
    if engine_of(session, STATE_TABLE) is None:
        yield error(f"table {STATE_TABLE} does not exist", _MISSING)
    if table.layout.is_own or columns(session, table.table):
        # The default collations merge ids. That matters only where they share sequence numbers.
        entity = table.layout.persistence_id[0] if table.layout.sequence_nr else None
        yield from _check_table(session, table.table, entity)
    yield from _check_columns(session, table)
    if table.install is not None:
        yield from _check_table(session, table.read_table, "persistence_id")
        copies = columns(session, table.read_table)
        for problem in wrong_copies(copies) if copies else ():
            yield error(f"{table.read_table}: {problem}", "fix the table")
        for name in (PURGED_TABLE, *([TAGS_TABLE] if table.layout.tag_table else [])):
            if engine_of(session, name) is None:
                yield error(f"table {name} does not exist", _MISSING)
        triggers = Triggers(session, table)
        of_triggers = list(triggers.findings())
        if not any(isinstance(found, Outdated) for found in of_triggers):
            yield from check_keys(session, table, triggers)
        yield from of_triggers
    elif table.reader is None and not wrong_columns(columns(session, table.table), table):
        yield from _check_compaction(session, table)


def _check_process_privilege(session: MysqlSession) -> Iterator[Finding]:
    if not can_list_transactions(session):
        yield warning(
            "the relay's user may not see other sessions' transactions: ids of events that were "
            "rolled back are polled for indefinitely, until there are too many of them",
            "GRANT PROCESS ON *.* to it, on MySQL XA_RECOVER_ADMIN as well",
        )


def _check_not_replica(session: MysqlSession) -> Iterator[Finding]:
    if replication_runs(session):
        yield error(
            "the server is a replica: transactions that are open on its primary cannot be seen",
            "point the journal's url at the primary",
            code="database-not-primary",
        )


def _check_table(session: MysqlSession, name: str, id_column: str | None) -> Iterator[Finding]:
    engine = engine_of(session, name)
    if engine is None:
        yield error(f"table {name} does not exist", _MISSING)
        return
    if engine != "InnoDB":
        yield error(f"table {name} is in {engine}, which has no transactions", "move it to InnoDB")
    ids = columns(session, name).get(id_column) if id_column else None
    if ids is not None and merges_ids(ids):
        yield warning(
            f"{name}: collation {ids.collation} treats ids as equal that differ in case or accents "
            "only: to the application they are one entity, to bridge they are two",
            "let the application use ids that differ otherwise",
        )


def _check_compaction(session: MysqlSession, table: MysqlTable) -> Iterator[Finding]:
    statement = load("catalog", "cut_entity").format(journal=quoted(table.table))
    found = session.rows(statement, {"limit": SAMPLED_ENTITIES})
    if found:
        entity = shortened(repr(found[0][0]))
        yield compacted(table.table, f"entity {entity} starts with event {found[0][1]}")


def _check_columns(session: MysqlSession, table: MysqlTable) -> Iterator[Finding]:
    found = columns(session, table.table)
    yield from lossy_columns(found, table)
    if found and not has_unique_key(session, table):
        yield no_unique_key(table.table, table.layout.key)
