"""Receivers of Django's signals, which keep `migrate`, `loaddata` and `flush` safe for bridge."""

from contextvars import ContextVar
from typing import Any, Final

from django.db import IntegrityError, connections, transaction
from django.db.migrations.loader import MigrationLoader

from bridge.django.routing import JOURNAL, PROJECTION, is_routed_to
from bridge.journals.shared.own_schema import own_schema_name
from bridge.journals.shared.restores.witness import FLUSHED_KEY

__all__ = [
    "create_tables_without_migrations",
    "forget_witnesses_after_flush",
    "refuse_overwriting",
    "runs_syncdb",
]

runs_syncdb: Final = ContextVar("runs_syncdb", default=True)
"""Whether `migrate` creates the tables of apps without migrations, as in tests.

The signal does not carry that option, so bridge's `migrate` sets this. Under a command of
another name it is assumed, because Django would otherwise create wrong tables.
"""


def create_tables_without_migrations(app_config: Any, using: str, **_: object) -> None:
    """Create the tables if migrations are off, before Django derives wrong ones from the models."""
    if MigrationLoader.migrations_module(app_config.label)[0] is not None or not runs_syncdb.get():
        return
    from bridge.django import schema  # noqa: PLC0415 - slow

    if is_routed_to(using, JOURNAL):
        schema.migrate_journal(connections[using])
    if is_routed_to(using, PROJECTION):
        for migration in ("0001", "0002", "0003"):
            schema.migrate_projection_tables(connections[using], migration)


def refuse_overwriting(sender: Any, instance: Any, raw: bool, using: str, **_: object) -> None:
    """Keep `loaddata` from changing a row. Raises IntegrityError.

    No relay would publish a changed event. And older offsets beside newer heads would drop the
    events in between as duplicates.
    """
    stored = sender.objects.using(using).filter(pk=instance.pk).first() if raw else None
    if stored is None:
        return
    for field in sender._meta.concrete_fields:
        if field.name == "lost_offsets":  # a worker that started after the flush has noted them
            continue
        if field.to_python(field.value_from_object(instance)) != field.value_from_object(stored):
            raise IntegrityError(
                f"{sender._meta.db_table} already has this row, with another {field.name}. Stop "
                "the relays and projections, and run `manage.py flush` before you load a dump"
            )


def forget_witnesses_after_flush(using: str, **arguments: object) -> None:
    """Make relays stop with `database-changed` once `flush` has emptied their journal.

    Otherwise they would publish loaded events again, and new ones under sequence numbers that
    consumers have seen. A marker lets `bridge cursors reanchor` insist on a loaded dump.
    """
    is_flush = "plan" not in arguments  # `migrate` sends the same signal, with its plan
    if not is_flush or not is_routed_to(using, JOURNAL):
        return
    connection = connections[using]
    key = connection.ops.quote_name("key")
    with transaction.atomic(using), connection.cursor() as cursor:
        for table in _state_tables(connection, cursor):
            witnesses = f"{table} WHERE {key} LIKE 'witness%'"
            cursor.execute(f"SELECT DISTINCT app, journal FROM {witnesses}")
            relays = cursor.fetchall()
            cursor.execute(f"DELETE FROM {witnesses}")
            mark = f"INSERT INTO {table} (app, journal, {key}, value) VALUES (%s, %s, %s, 'yes')"
            for app, journal in relays:
                cursor.execute(mark, [app, journal, FLUSHED_KEY])


def _state_tables(connection: Any, cursor: Any) -> list[str]:
    """Return the quoted names of the tables that may be the journal's `bridge_state`."""
    tables = connection.introspection.table_names(cursor)
    if "bridge_events" not in tables:
        return []
    if connection.vendor != "postgresql":
        return ["bridge_state"] if "bridge_state" in tables else []
    cursor.execute(
        "SELECT nspname FROM pg_namespace JOIN pg_class ON relnamespace = pg_namespace.oid "
        "WHERE pg_class.oid = 'bridge_events'::regclass"
    )
    (schema,) = cursor.fetchone()
    cursor.execute(
        "SELECT quote_ident(schemaname) || '.bridge_state' FROM pg_tables "
        "WHERE tablename = 'bridge_state' AND schemaname IN (%s, %s)",
        [schema, own_schema_name(schema, "bridge_events")],
    )
    return [table for (table,) in cursor.fetchall()]
