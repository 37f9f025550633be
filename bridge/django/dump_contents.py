"""List a database's tables with digests, which a dump stores beside the offsets.

A handler may write to any table, for instance through a trigger. And a table can come out of a dump
and a load changed: a manager hides rows, a trigger or a signal fires again, or `flush` skips it.
"""

import json
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from hashlib import blake2b
from types import SimpleNamespace
from typing import Any, Final
from uuid import UUID

from django.apps import apps
from django.db import DatabaseError, connections
from django.db.models import QuerySet

from bridge.django.table_names import quoted, savepoint, table_of

__all__ = ["changed_tables", "contents_of", "models_by_table"]

_FILLED_BY_MIGRATE: Final = {"auth_permission", "django_content_type", "django_migrations"}

_MAX_OTHER_ROWS: Final = 100_000
"""A larger table gets a digest only if it is dumped: its size may be why it is left out."""

_POSTGRESQL_TABLES: Final = """
SELECT CASE WHEN pg_table_is_visible(c.oid) THEN '' ELSE nspname || '.' END || relname,
       row_security_active(c.oid)
FROM pg_catalog.pg_class AS c JOIN pg_catalog.pg_namespace AS n ON n.oid = relnamespace
WHERE relkind IN ('r', 'p') AND NOT relispartition
  AND nspname !~ '^pg_' AND nspname <> 'information_schema'
  AND NOT EXISTS (SELECT FROM pg_catalog.pg_depend
                  WHERE classid = c.tableoid AND objid = c.oid AND deptype = 'e')
"""
"""Django's own list has only the schemas of the search path, and also extensions' tables."""


def contents_of(alias: str, held: Collection[str]) -> dict[str, int | None]:
    """Return the application's tables that may have rows, with the digests that can be taken.

    Args:
        held: the tables that are dumped.
    """
    models = models_by_table()
    return {
        table: _digest(alias, models[table], None if table in held else _MAX_OTHER_ROWS)
        if table in models and not is_filtered
        else None
        for table, is_filtered in _filled_tables(connections[alias])
    }


def changed_tables(alias: str, contents: Mapping[str, int | None]) -> set[str]:
    """Return the tables that are not known to have the rows that `contents_of` found."""
    now = contents_of(alias, [table for table, digest in contents.items() if digest is not None])
    return {
        table
        for table in now.keys() | contents.keys()
        if contents.get(table) is None or contents[table] != now.get(table)
    }


def models_by_table() -> dict[str, Any]:
    """Return the model of each of the project's tables that has one."""
    models = apps.get_models(include_auto_created=True)
    return {table_of(model): model for model in models if not model._meta.proxy}


def _filled_tables(connection: Any) -> Iterator[tuple[str, bool]]:
    """Yield each table that is not known to be empty, and whether row security filters it."""
    from bridge.alembic import include_name  # noqa: PLC0415 - slow

    with connection.cursor() as cursor:
        if connection.vendor == "postgresql":
            cursor.execute(_POSTGRESQL_TABLES)
            tables = dict(cursor.fetchall())
        else:
            tables = dict.fromkeys(connection.introspection.table_names(cursor), False)
    for table in tables.keys() - _FILLED_BY_MIGRATE:
        is_own = not include_name(table.rpartition(".")[2], "table")
        if not is_own and (tables[table] or not _is_empty(connection, table)):
            yield table, tables[table]


def _is_empty(connection: Any, table: str) -> bool:
    with suppress(DatabaseError), savepoint(connection), connection.cursor() as cursor:
        cursor.execute(f"SELECT 1 FROM {quoted(table, connection.ops.quote_name)} LIMIT 1")
        return cursor.fetchone() is None
    return False


def _digest(alias: str, model: Any, max_rows: int | None) -> int | None:
    """Return None if the table is unreadable or too large. The order of the rows does not count."""
    columns = dict(_columns(model._meta.local_concrete_fields, ()))
    rows: QuerySet[Any] = QuerySet(model).using(alias).order_by()
    total = 0
    # AttributeError: a custom field cannot be serialized without the rest of its row.
    with suppress(DatabaseError, AttributeError), savepoint(connections[alias]):
        if max_rows is not None and rows[max_rows:].exists():
            return None
        for _, *values in rows.values_list("pk", *columns).iterator():
            text = json.dumps(list(map(_as_dumped, columns.values(), values, strict=True)))
            total += int.from_bytes(blake2b(text.encode(), digest_size=8).digest())
        return total % 2**63
    return None


def _columns(fields: Iterable[Any], followed: tuple[Any, ...]) -> Iterator[tuple[str, Any]]:
    """Yield the lookups, with their fields, whose values a load keeps.

    A reference to a row that a load may renumber is replaced with that row's columns.
    """
    for field in fields:
        if not _may_be_renumbered(field):
            yield field.attname, field
        elif field.is_relation and field not in followed:
            target = field.related_model._meta.local_concrete_fields
            for lookup, its_field in _columns(target, (*followed, field)):
                yield f"{field.name}__{lookup}", its_field


def _may_be_renumbered(field: Any) -> bool:
    """No dump has the keys of automatic link tables, and natural keys replace a model's own."""
    if field.is_relation:
        return _may_be_renumbered(field.target_field)
    is_replaced = field.model._meta.auto_created or hasattr(field.model, "natural_key")
    return bool(field.primary_key and is_replaced)


def _as_dumped(field: Any, value: object) -> str:
    try:
        return json.dumps(value, sort_keys=True, default=_kept_part)
    except TypeError:
        return str(field.value_to_string(SimpleNamespace(**{field.attname: value})))


def _kept_part(value: object) -> str:
    """Return the part of a value that every format of a dump keeps."""
    match value:
        case datetime() | time():
            return value.replace(microsecond=0).isoformat()
        case Decimal():
            return str(value.normalize())
        case bytes() | memoryview():
            return value.hex()
        case date() | timedelta() | UUID():
            return str(value)
    raise TypeError(type(value))
