"""Generate the SQL for installing and uninstalling; this module executes nothing.

An installation is a sequence of steps. A transactional step starts with BEGIN, ends with COMMIT and
can be retried as a whole. The others are single statements that cannot run in a transaction (CREATE
INDEX CONCURRENTLY).
"""

from collections.abc import Callable, Sequence
from typing import NamedTuple

from psycopg import sql

from bridge.journals.postgres.db.table import (
    COLUMNS_INDEX,
    COMMIT_TRIGGER,
    FUNCTIONS,
    INSERT_TRIGGER,
    PURGED_TABLE,
    UPDATE_TRIGGER,
    JournalTable,
    Relation,
    require_valid,
)
from bridge.journals.postgres.db.table_expressions import stored_source
from bridge.journals.postgres.setup.install_record import Damage, record_statement
from bridge.journals.postgres.setup.install_step import (
    InstallStep,
    Names,
    locked,
    on_member,
    transaction,
)
from bridge.journals.postgres.setup.repair import (
    begin_repair,
    copy_waiting,
    finish_waiting,
    repairs,
)
from bridge.journals.postgres.setup.triggers import (
    TableTraits,
    columns_function,
    outbox_function,
)
from bridge.layouts import Layout

__all__ = ["Migrate", "MigrationSteps", "installation", "removal"]

_DEFAULT_TRAITS = TableTraits()
_PARSERS = ("create_json_member", "create_text_time")
_TRIGGER_TYPES = {
    "AFTER INSERT": 5,
    "AFTER INSERT OR DELETE": 13,
    "BEFORE INSERT": 7,
    "BEFORE UPDATE": 19,
}
"""pg_trigger.tgtype of row triggers."""


class MigrationSteps(NamedTuple):
    """Statements that complete an installation of an earlier format.

    Attributes:
        locked: run with the new trigger's creation, while writers wait and the old record stands.
        afterwards: run while writers write, and before any repair.
    """

    locked: Sequence[str] = ()
    afterwards: Sequence[str] = ()


Migrate = Callable[[Names], MigrationSteps]


def installation(
    table: JournalTable,
    relay_role: str | None,
    members: Sequence[Relation],
    traits: TableTraits = _DEFAULT_TRAITS,
    damage: Damage = Damage.NONE,
    migrate: Migrate | None = None,
) -> list[InstallStep]:
    """Return the steps that `install` executes, in order.

    Args:
        relay_role: is granted the relay's privileges, if it is not the installing role.
        members: the partition tree (`catalog.members`); empty for a plain table.
        damage: the worst defect of an existing installation.
        migrate: returns the further statements for an existing installation.
    """
    names, layout = Names(table), table.layout
    partitioned = any(not member.leaf for member in members)
    if layout.is_own:
        body = _events(names)
    elif table.install == "outbox":
        body = _outbox(names, layout, traits, partitioned=partitioned)
    elif table.install == "columns":
        body = _columns(names, layout, members)
    else:
        body = [] if table.untouched else [names.install("record")]
    migration = migrate(names) if migrate else MigrationSteps()
    body += migration.locked
    if table.install and not damage:
        accept = sql.SQL(names.fill("repair", "accept_bypassed"))
        body.append(names.fill("repair", "after_upgrade", accept=accept))
    if table.reader is None:
        body += [record_statement(table), *begin_repair(names, damage)]
    grants = [] if relay_role is None else _grants(names, relay_role)
    indexes = _index_steps(names, members) if table.install == "columns" else []
    last = [names.install("renumbering"), names.install("renumber")] if table.is_changed else []
    last += finish_waiting(names, traits.waiting)
    last += migration.afterwards
    last += repairs(names, traits, damage, partitioned=partitioned)
    schema = [names.install("create_schema")] if table.own_schema else []
    parsers = map(names.install, _PARSERS if layout.parses_text else ())
    return [
        transaction([*schema, names.install("create_state"), *parsers, *body, *grants]),
        *indexes,
        *([transaction(last)] if last else []),
    ]


def removal(
    table: JournalTable,
    relay_role: str | None,
    drop_events: bool,
    relay: tuple[str, str] | None,
) -> InstallStep:
    """Return the single step that `uninstall` executes.

    Args:
        relay_role: its privileges on the journal and its schema are revoked.
        drop_events: drop `bridge_events` (layout `bridge`) even if it holds rows.
        relay: the (app, journal) whose rows in `bridge_state` are deleted too.
    """
    names = Names(table)
    app, journal = relay or ("", table.table)
    forget = names.remove(
        "forget",
        app=sql.Literal(app),
        journal_text=sql.Literal(journal),
        with_outbox=sql.Literal(table.install == "outbox"),
        # If nothing was added to the table, any record of it belongs to another installation.
        **({"table_text": sql.Literal("")} if table.untouched else {}),
    )
    revokes = [] if relay_role is None else _revokes(names, relay_role)
    drops = [
        *locked(names.remove("lock_for_removal")),
        *_drops(names, drop_events),
        names.remove("drop_sequence"),
        *([names.remove("drop_lastval")] if table.install == "outbox" else []),
    ]
    schema = [names.remove("drop_schema")] if table.own_schema else []
    return transaction([*(drops if table.is_changed else []), forget, *revokes, *schema])


def _events(names: Names) -> list[str]:
    return [
        names.install("create_sequence"),
        names.install("create_events"),
        names.install("position_index", index_name=sql.Identifier("bridge_events_position")),
        *([names.install("id_index")] if names.table.by_id else []),
        names.install("record"),
    ]


def _outbox(names: Names, layout: Layout, traits: TableTraits, *, partitioned: bool) -> list[str]:
    """Writers lock the journal before the outbox, so an existing outbox is locked second here."""
    source, trigger = stored_source(names.table), INSERT_TRIGGER["outbox"]
    function = FUNCTIONS["outbox"][trigger]
    sees_moves = partitioned and layout.identity is not None
    event = "AFTER INSERT OR DELETE" if sees_moves else "AFTER INSERT"
    kind, convert = ("bytea", "convert_to") if layout.binary else ("text", "convert_from")
    payload = {
        "payload_type": sql.SQL(kind),
        "payload_type_name": sql.Literal(kind),
        "converted": sql.SQL(f"{convert}(payload, 'UTF8')"),
    }
    commit_trigger = names.install(
        "create_commit_trigger",
        trigger=sql.Identifier(COMMIT_TRIGGER),
        trigger_name=sql.Literal(COMMIT_TRIGGER),
        function=names.own(function),
    )
    return [
        names.install("create_sequence"),
        names.install("create_lastval"),
        names.install("grant_lastval"),
        names.install("create_outbox", source=source),
        names.install("create_purged", source=source),
        names.install("prepare_purged"),
        *_identity(names, PURGED_TABLE, "purged", "purged_key" if layout.identity else None),
        *locked(names.install("lock_for_trigger")),
        names.install("prepare_outbox", **payload),
        names.install("resume_sequence", assigns_numbers=sql.Literal(not layout.sequence_nr)),
        *_identity(
            names, names.table.read_table, "outbox", "event_key" if layout.identity else None
        ),
        names.install("position_index", index_name=sql.Identifier("bridge_outbox_position")),
        outbox_function(names, function, layout, traits, sees_moves=sees_moves),
        # Rows of a tag table are written after the event, and exist only at commit time.
        *_trigger(names, trigger, event, deferred=layout.tag_table is not None),
        *([] if layout.sequence_nr else [commit_trigger]),
        *([] if layout.sequence_nr else copy_waiting(names, traits.waiting)),
        names.install("record"),
        names.install("record_snapshot"),
    ]


def _identity(names: Names, table: str, kind: str, key_column: str | None) -> list[str]:
    relation, index = names.own(table), sql.Identifier(f"{table}_identity")
    text = sql.Literal(relation.as_string(None))
    statements = [
        names.install(f"{kind}_identity", index_name=index),
        names.install("exact_identity", relation=relation, relation_name=text, index_name=index),
    ]
    if key_column is not None:
        key = {"index_name": sql.Identifier(f"{table}_key"), "column": sql.Identifier(key_column)}
        statements.append(names.install("key_index", relation=relation, **key))
    return statements


def _columns(names: Names, layout: Layout, members: Sequence[Relation]) -> list[str]:
    parents = [member for member in members if not member.leaf]
    insert, functions = INSERT_TRIGGER["columns"], FUNCTIONS["columns"]
    return [
        names.install("create_sequence"),
        columns_function(names, functions[insert], layout, "columns_insert"),
        columns_function(names, functions[UPDATE_TRIGGER], layout, "columns_update"),
        *locked(names.install("lock_for_columns")),
        names.install("add_columns"),
        *_trigger(names, insert, "BEFORE INSERT"),
        *_trigger(names, UPDATE_TRIGGER, "BEFORE UPDATE"),
        *(on_member(names, "columns_parent_index", member) for member in parents),
        names.install("record"),
        names.install("record_snapshot"),
    ]


def _trigger(names: Names, trigger: str, event: str, *, deferred: bool = False) -> list[str]:
    function = names.own(FUNCTIONS[names.table.install][trigger])
    create = names.install(
        "create_trigger",
        kind=sql.SQL("CONSTRAINT TRIGGER" if deferred else "TRIGGER"),
        deferral=sql.SQL("DEFERRABLE INITIALLY DEFERRED" if deferred else ""),
        deferred=sql.Literal(deferred),
        trigger=sql.Identifier(trigger),
        trigger_name=sql.Literal(trigger),
        trigger_type=sql.Literal(_TRIGGER_TYPES[event]),
        event=sql.SQL(event),
        function=function,
        function_name=sql.Literal(f"{function.as_string(None)}()"),
    )
    return [
        names.install("revoke_execute", function=function),
        create,
        names.install("enable_always", trigger=sql.Identifier(trigger)),
    ]


def _grants(names: Names, relay_role: str) -> list[str]:
    role = sql.Identifier(relay_role)
    table = names.table
    readable = _application_relations(table)
    if table.install == "outbox":
        readable.append(names.own(table.read_table))
    purge = ("grant_delete", "grant_purged") if names.table.install == "outbox" else ()
    clean_up = () if table.delete_after_ms is None else ("grant_clean_up",)
    return [
        *(names.install("grant_schema", **_usage(name, role)) for name in _schemas(table)),
        *(names.install("grant_read", relation=name, role=role) for name in readable),
        *(names.install(statement, role=role) for statement in (*purge, *clean_up)),
        *(names.install("grant_marking", column=name, role=role) for name in _marked(table)),
        names.install("grant_state", role=role),
    ]


def _revokes(names: Names, relay_role: str) -> list[str]:
    require_valid(relay_role)
    role = sql.Identifier(relay_role)
    table = names.table
    kept = [] if table.layout.is_own else _application_relations(table)
    cleaned = [] if table.delete_after_ms is None else kept
    return [
        *(names.remove("revoke_read", relation=name, role=role) for name in kept),
        *(names.remove("revoke_clean_up", relation=name, role=role) for name in cleaned),
        *(
            names.remove("revoke_marking", column=column, relation=name, role=role)
            for column in _marked(table)
            for name in kept
        ),
        *(names.remove("revoke_schema", **_usage(name, role)) for name in _schemas(table)),
    ]


def _marked(table: JournalTable) -> list[sql.Identifier]:
    """Return the columns of the application's table that the relay updates."""
    sent = table.layout.sent
    return [sql.Identifier(sent.column)] if sent and table.mark_sent else []


def _usage(schema: sql.Identifier, role: sql.Identifier) -> dict[str, sql.Composable]:
    """Return the values of a statement about a role's use of a schema."""
    return {
        "schema": schema,
        "schema_name": sql.Literal(schema.as_string(None)),
        "role": role,
        "role_name": sql.Literal(role.as_string(None)),
    }


def _schemas(table: JournalTable) -> list[sql.Identifier]:
    schemas = [schema for schema, _ in table.tables]
    return [sql.Identifier(name) for name in dict.fromkeys((*schemas, table.home))]


def _application_relations(table: JournalTable) -> list[sql.Identifier]:
    """Return the relations that the relay reads in the table's schema."""
    tags = table.layout.tag_table
    beside = [*([tags.table] if tags else []), *[table.sequence] * table.by_id]
    return [
        sql.Identifier(*qualified)
        for qualified in (*table.tables, *((table.schema, n) for n in beside))
    ]


def _drops(names: Names, drop_events: bool) -> list[str]:
    if names.table.install is None:
        guard = [] if drop_events else [names.remove("keep_events")]
        return [*guard, names.remove("drop_table")]
    functions = FUNCTIONS[names.table.install]
    storage = ["drop_table", "drop_purged"] if names.table.install == "outbox" else ["drop_columns"]
    return [
        *(names.remove("drop_trigger", trigger=sql.Identifier(name)) for name in functions),
        *(names.remove("drop_function", function=names.own(name)) for name in functions.values()),
        *map(names.remove, storage),
    ]


def _index_steps(names: Names, members: Sequence[Relation]) -> list[InstallStep]:
    """Return steps that block no writer: index each leaf concurrently, then attach the indexes."""
    if not members:
        index = sql.Identifier(COLUMNS_INDEX)
        return [
            InstallStep((names.install("columns_index", index_name=index),), transactional=False)
        ]
    steps: list[InstallStep] = []
    for leaf in (member for member in members if member.leaf and not member.attached):
        if leaf.invalid:
            drop = names.install(
                "drop_invalid_index", index=sql.Identifier(leaf.schema, leaf.index)
            )
            steps.append(InstallStep((drop,), transactional=False))
        build = on_member(names, "columns_index", leaf)
        steps.append(InstallStep((build,), transactional=False))
    attach = _attach(names, members)
    return [*steps, transaction(attach)] if attach else steps


def _attach(names: Names, members: Sequence[Relation]) -> list[str]:
    by_oid = {member.oid: member for member in members}
    pairs = [
        (member, by_oid[member.parent])
        for member in members
        if member.parent is not None and not member.attached
    ]
    return [
        names.install(
            "attach_index",
            index=sql.Identifier(member.schema, member.index),
            parent_index=sql.Identifier(parent.schema, parent.index),
        )
        for member, parent in pairs
    ]
