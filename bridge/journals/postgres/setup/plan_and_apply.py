"""Install bridge's objects in a PostgreSQL database, and uninstall them."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace

import psycopg
from psycopg import errors, sql

from bridge.config.values import StandbyCount
from bridge.core.plurals import count_of
from bridge.errors import SetupError, shortened
from bridge.journals.ports.findings import Finding, refuse, warning
from bridge.journals.ports.outbox import MAX_UNNUMBERED
from bridge.journals.postgres.db import catalog
from bridge.journals.postgres.db.catalog import Connection
from bridge.journals.postgres.db.home import located
from bridge.journals.postgres.db.state import PostgresState
from bridge.journals.postgres.db.table import JournalTable, Relation
from bridge.journals.postgres.db.table_expressions import stored_source
from bridge.journals.postgres.setup import ddl
from bridge.journals.postgres.setup.checks import check_copy, check_our_triggers
from bridge.journals.postgres.setup.entity_checks import (
    KEY_HINT,
    check_key,
    has_unique_key,
    is_unique_per_tenant,
)
from bridge.journals.postgres.setup.inspect import server_preconditions, table_preconditions
from bridge.journals.postgres.setup.install_record import Damage, drift
from bridge.journals.postgres.setup.install_step import InstallStep, Names
from bridge.journals.postgres.setup.lock_retry import execute
from bridge.journals.postgres.setup.placement import (
    installed,
    placed,
    require_alone,
    require_same_name,
)
from bridge.journals.postgres.setup.repair import unknown_age_query
from bridge.journals.postgres.setup.required_columns import has_formatted_headers
from bridge.journals.postgres.setup.trials import check_relay_role, check_trigger_needs
from bridge.journals.postgres.setup.trigger_check import check_trigger_runs
from bridge.journals.postgres.setup.triggers import TableTraits, WaitingRows
from bridge.journals.shared.lock_retry import LockRetry
from bridge.journals.shared.messages import holds_events, missed_rows, warn_of_risks
from bridge.journals.trigger.interruptions import repair_record
from bridge.layouts import FixedTags, reference
from bridge.logs import get_logger

__all__ = ["copies_missed_rows", "install", "plan_for", "require_distinct_events", "uninstall"]

_HOLDS_ROWS = "BRG01"
_RETRY = LockRetry()

_log = get_logger("bridge.journals")


@dataclass(frozen=True)
class _Survey:
    """The state of the database before an installation changes it."""

    members: Sequence[Relation] = ()
    traits: TableTraits = field(default_factory=TableTraits)
    damage: Damage = Damage.NONE
    is_new: bool = False


def plan_for(
    conn: Connection,
    table: JournalTable,
    relay_role: str | None = None,
    start: str = "beginning",
    standbys: StandbyCount = 0,
    migrate: ddl.Migrate | None = None,
) -> tuple[str, ...]:
    """Return the statements that `install` would execute now; raises the same errors."""
    table = placed(conn, table)
    _require_relay(conn, table, relay_role, standbys)
    found = _precheck(conn, table, start)
    steps = _steps(table, relay_role, found, migrate)
    return tuple(statement for step in steps for statement in step.statements)


def install(
    conn: Connection,
    table: JournalTable,
    relay_role: str | None = None,
    start: str = "beginning",
    standbys: StandbyCount = 0,
    retry: LockRetry = _RETRY,
    migrate: ddl.Migrate | None = None,
) -> None:
    """Prepare the database. It is idempotent, also after an interruption, and writers may write.

    The current role must own an existing journal. Without CREATE on the database it needs CREATE on
    the journal's schema, which then gets bridge's objects. No superuser is needed.

    Args:
        conn: an autocommit connection to the writable primary.
        relay_role: is granted the relay's privileges, if it is not the current role.
        start: with ``now``, existing rows without sequence numbers are not copied.
        standbys: the relay's `durability`.
        migrate: see `ddl.installation`.

    Raises:
        SetupError: the server, the table or the role's privileges are not as required, the schema
            has another journal's installation, or a lock was not granted.
    """
    _require_autocommit(conn)
    table = placed(conn, table)
    _require_relay(conn, table, relay_role, standbys)
    found = _precheck(conn, table, start)
    steps = _steps(table, relay_role, found, migrate)
    if any(_missed_rows(table, found.damage)):  # first, because the repair removes the evidence
        for key, value in repair_record("`bridge init` has repaired the trigger").items():
            PostgresState(("", table.table), table).put(conn, key, value)
    _execute(conn, table, steps, retry)
    warn_of_risks(_rows_of_unknown_age(conn, table, found.damage))
    if found.is_new and start != "now":
        _warn_of_equal_times(conn, table)
    refuse(check_trigger_runs(conn, table))


def uninstall(
    conn: Connection,
    table: JournalTable,
    relay_role: str | None = None,
    drop_events: bool = False,
    relay: tuple[str, str] | None = None,
    retry: LockRetry = _RETRY,
) -> None:
    """Remove everything that `install` created, leaving a third-party schema as it was.

    The further arguments are those of `ddl.removal`. `bridge_state` is dropped once it is empty.

    Raises:
        SetupError: `bridge_events` holds rows, the installation is another journal's, or a lock was
            not granted.
    """
    _require_autocommit(conn)
    table = located(conn, table)
    require_alone(conn, table)
    step = ddl.removal(table, relay_role, drop_events, relay)
    _execute(conn, table, [step], retry)


def copies_missed_rows(conn: Connection, table: JournalTable) -> bool:
    """Return whether `install` would copy the rows of an outbox table that the trigger lacks."""
    table = placed(conn, table)
    journal = catalog.relation(conn, table.schema, table.table)
    if journal is None or table.layout.identity is None:
        return False
    refuse(table_preconditions(conn, table))
    return _damage(conn, table, catalog.members(conn, journal.oid)) >= Damage.MISSED


def require_distinct_events(conn: Connection, table: JournalTable) -> None:
    """Raise `SetupError` if events of two tenants have one id and sequence number.

    It may scan the table. Without a tenant such rows may be repeats, which the relay rightly drops.
    """
    layout = table.layout
    if layout.is_own or layout.sequence_nr is None or table.is_pattern or table.message_prefix:
        return
    refuse(table_preconditions(conn, table))
    journal = catalog.relation(conn, table.schema, table.table)
    if journal is None or catalog.missing_privileges(conn, journal.oid, ["SELECT"]):
        return  # the installation reports it
    if is_unique_per_tenant(conn, layout, journal):
        _require_distinct_keys(conn, _without_parsing(table))


def _steps(
    table: JournalTable, relay_role: str | None, found: _Survey, migrate: ddl.Migrate | None
) -> list[InstallStep]:
    migrate = None if found.is_new else migrate
    return ddl.installation(table, relay_role, found.members, found.traits, found.damage, migrate)


def _execute(
    conn: Connection, table: JournalTable, steps: list[InstallStep], retry: LockRetry
) -> None:
    try:
        execute(conn, table, steps, retry)
    except errors.InsufficientPrivilege as error:
        raise SetupError(
            f"role {conn.info.user} lacks a privilege on {table.display_name}: "
            f"{error.diag.message_primary}",
            "run this as the owner of the journal",
            code="database-privilege",
        ) from error
    except errors.UndefinedObject as error:
        raise SetupError(f"{error.diag.message_primary}", "create the role first") from error
    except psycopg.Error as error:
        if error.sqlstate != _HOLDS_ROWS:
            raise
        raise holds_events(table.display_name) from error


def _require_autocommit(conn: Connection) -> None:
    if not conn.autocommit:
        raise ValueError("installing needs an autocommit connection: it sends BEGIN itself")


def _require_relay(
    conn: Connection, table: JournalTable, relay_role: str | None, standbys: StandbyCount
) -> None:
    """Refuse a server or a role with which no relay could drain the installation."""
    refuse(server_preconditions(conn, table))
    found = [
        *check_trigger_needs(conn, table),
        *check_relay_role(conn, table, relay_role, standbys),
    ]
    refuse(found)
    warn_of_risks(found)


def _precheck(conn: Connection, table: JournalTable, start: str) -> _Survey:
    """Raise for errors and log risks, before anything is changed."""
    _require_create_privilege(conn, table)
    require_alone(conn, table)
    require_same_name(conn, table)
    refuse(table_preconditions(conn, table))
    journal = catalog.relation(conn, table.schema, table.table)
    if table.is_pattern or table.message_prefix:
        return _Survey()
    if journal is None:
        return _Survey(damage=_damage(conn, table, []))
    _require_owner(table, journal)
    columns, members = catalog.columns(conn, journal.oid), catalog.members(conn, journal.oid)
    damage, layout = _damage(conn, table, members), table.layout
    if layout.is_own:
        return _Survey(members, damage=damage)
    traits = TableTraits(
        unique_key=has_unique_key(conn, layout, journal),
        binary_payload=any(column.name == layout.binary_payload for column in columns),
        formatted_headers=has_formatted_headers(layout, columns),
        waiting=_waiting_rows(conn, table, start),
    )
    is_new = not table.untouched and table.table not in installed(conn, table)
    # These installations copy, record or compare the rows that exist.
    surveys = not layout.sequence_nr or not traits.unique_key or layout.updates_rows or members[1:]
    if (damage and table.install) or (is_new and surveys and table.install == "outbox"):
        _require_all_rows(conn, table, journal)
    risks = [*check_key(conn, table, journal), *_missed_rows(table, damage)]
    if is_new:
        if layout.sequence_nr and not traits.unique_key:
            _require_distinct_keys(conn, _without_parsing(table))
        risks += check_copy(table)
    warn_of_risks(risks)
    return _Survey(members, traits, damage, is_new)


def _damage(conn: Connection, table: JournalTable, members: list[Relation]) -> Damage:
    if table.table not in installed(conn, table):
        return Damage.NONE
    found = [difference.damage for difference in drift(conn, table)]
    triggers = catalog.triggers(conn, [member.oid for member in members])
    if any(check_our_triggers(table, members, triggers)) or _lacks_objects(conn, table):
        found.append(Damage.MISSED)
    return max(found, default=Damage.NONE)


def _lacks_objects(conn: Connection, table: JournalTable) -> bool:
    """Return whether the outbox or the sequence is gone, even if the record cannot show it."""
    needed = [table.sequence, *([table.read_table] if table.install == "outbox" else [])]
    return bool(table.install) and not all(catalog.relation(conn, table.home, n) for n in needed)


def _missed_rows(table: JournalTable, damage: Damage) -> Iterator[Finding]:
    if damage < Damage.MISSED or table.layout.is_own:
        return
    if table.layout.sequence_nr:
        hint = "if the table holds any, relays stop until `bridge cursors reanchor` publishes them"
    elif table.layout.identity:
        hint = "those that the table still holds are copied now"
        if not (table.layout.id or table.layout.timestamp):
            hint += ", and so are rows from before `start: now` that were updated since"
    else:
        hint = "without `columns.event_id` they cannot be found: write them again"
    yield missed_rows(table.display_name, hint)


def _rows_of_unknown_age(
    conn: Connection, table: JournalTable, damage: Damage
) -> Iterator[Finding]:
    """Report the rows that a repair has not copied. To copy old rows could not be undone."""
    query = unknown_age_query(Names(table), damage)
    if query is None or PostgresState(("", table.table), table).get(conn, "floor") is None:
        return
    [(count, key, highest)] = conn.execute(query.encode()).fetchall()
    if count:
        column = table.layout.id or f"{table.layout.timestamp} (in ms)"
        bound = f", and none has a higher {column} than {highest}" if highest else ""
        rows = count_of(count, "unpublished row")
        yield warning(
            f"{table.display_name} has {rows} of unknown age: the trigger has missed such a row, "
            "or it predates `start: now` and was rewritten since. One has the key "
            f"{shortened(repr(key))}{bound}",
            "delete the missed ones and insert them again, or they are lost; `bridge verify` "
            "counts them as unidentified",
        )


def _without_parsing(table: JournalTable) -> JournalTable:
    """Leave out what needs the functions that parse text: `init` has not created them yet."""
    layout = table.layout
    if not layout.parses_text:
        return table
    payload, tags = reference(layout.payload).column, FixedTags(())
    keys = replace(layout, payload=payload, tags=tags, timestamp=None, event_type=None)
    return replace(table, columns=replace(keys, headers=(), metadata=None))


def _require_distinct_keys(conn: Connection, table: JournalTable) -> None:
    if found := Names(table).query(conn, "repeated_key", journal=stored_source(table)).fetchone():
        raise SetupError(
            f"{table.display_name} holds several events {shortened(repr(found[0]))}/{found[1]}, of "
            "which only one would be published",
            KEY_HINT,
            code="install-conflict",
        )


def _warn_of_equal_times(conn: Connection, table: JournalTable) -> None:
    """Log if the id or time does not order two rows of an entity. It needs the text parsers."""
    layout = table.layout
    if layout.sequence_nr or not (layout.id or layout.timestamp):
        return
    if Names(table).query(conn, "without_order", journal=stored_source(table)).rowcount:
        _log.warning("backfill_order_unknown", table=table.display_name)


def _require_create_privilege(conn: Connection, table: JournalTable) -> None:
    schema = catalog.schema(conn, table.schema)
    if schema and not schema.may_create and (table.own_schema is None or table.layout.is_own):
        raise SetupError(
            f"role {conn.info.user} may not create anything in schema {table.schema}",
            f"GRANT CREATE, USAGE ON SCHEMA {table.schema} to it",
            code="database-privilege",
        )


def _require_owner(table: JournalTable, journal: catalog.CatalogRelation) -> None:
    if table.install is not None and not journal.owned:
        raise SetupError(
            f"{table.display_name} belongs to role {journal.owner}, and only its owner can prepare "
            "it",
            "run this as the owner of the table, or as a member of that role",
            code="database-privilege",
        )


def _require_all_rows(
    conn: Connection, table: JournalTable, journal: catalog.CatalogRelation
) -> None:
    if journal.rows_hidden:
        raise SetupError(
            f"row level security on {table.display_name} hides rows from role {conn.info.user}, "
            "and `bridge init` has to read them all",
            "give the role BYPASSRLS, at least while `bridge init` runs",
            code="journal-unfit",
        )


def _waiting_rows(conn: Connection, table: JournalTable, start: str) -> WaitingRows:
    """Decide about existing rows without sequence numbers, or resume an interrupted decision."""
    if table.layout.sequence_nr or table.install != "outbox":
        return WaitingRows.COPY
    if table.table in installed(conn, table):
        task = PostgresState(("", table.table), table).get(conn, "waiting")
        return WaitingRows[task or "COPY"]
    if start == "now":
        return WaitingRows.SKIP
    found = Names(table).query(conn, "has_more_rows", limit=sql.Literal(MAX_UNNUMBERED))
    if found.fetchone() != (True,):
        return WaitingRows.COPY
    if table.layout.identity is None:
        raise SetupError(
            f"{table.display_name} holds more than {MAX_UNNUMBERED} events, and nothing identifies "
            "them, so they would have to be copied while its writers wait",
            "name their id column as `columns.event_id`, or set `start: now`",
            code="install-conflict",
        )
    return WaitingRows.COPY_LATER
