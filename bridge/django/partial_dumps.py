"""Find the read models that a dump or a load separates from their offsets."""

from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Any, Final

from django.db import DatabaseError, connections

from bridge.django import models
from bridge.django.apps import BridgeAppConfig
from bridge.django.flushing import flushed_projections
from bridge.django.table_names import (
    CONTENTS,
    FROM_START,
    count_rows,
    filled_tables,
    is_own,
    savepoint,
    table_of,
)

__all__ = ["OFFSETS", "check_load", "dump_warnings"]

OFFSETS: Final = table_of(models.ProjectionOffset)

_STATE: Final = (
    models.ProjectionOffset,
    models.ProjectionDeadLetter,
    models.ProjectionHead,
    models.ProjectionLateEvent,
)
_MAX_NAMED: Final = 10

_REBUILD: Final = "rebuild the read model with `manage.py bridge projection reset`"
_INDIRECT: Final = "Any that a handler writes to, even through a trigger, would lack events."

_Tables = Mapping[str, int | None]
"""The recorded tables of a projection, each with its `expected_rows`."""


def dump_warnings(alias: str, dumped: Collection[Any]) -> Iterator[str]:
    """Yield a sentence for each way in which a dump of these models is partial."""
    if not (projections := _projections_with_offsets(alias)):
        return
    missing = _listed(model._meta.label for model in _STATE if model not in dumped)
    if missing and any(one._meta.app_label != BridgeAppConfig.label for one in dumped):
        yield (
            f"this dump leaves out {missing}. If it holds a read model, the projection may apply "
            "events again or lose them after a load. Dump the app `bridge` with it, or after the "
            f"load {_REBUILD}."
        )
    if models.ProjectionOffset not in dumped:
        return
    held = {table for model in dumped for table in _tables_of(model)}
    if lacking := _lacking(filled_tables(connections[alias]), held):
        yield (
            f"this dump holds the offsets of projection {_listed(projections)}, but not {lacking}. "
            f"{_INDIRECT} Dump them in the same command, or after the load {_REBUILD}."
        )


def check_load(alias: str, loaded: Collection[str]) -> list[str]:
    """Return the warnings for a load of these tables, and clear the sizes that are reached."""
    connection, recorded = connections[alias], _recorded_tables(alias)
    projections, contents = _projections_with_offsets(alias), recorded.pop(CONTENTS, {})
    if contents:
        models.ProjectionTable.objects.using(alias).filter(projection=CONTENTS).delete()
    warnings = list(_check_contents(contents, loaded)) if projections else []
    for name in projections:
        warnings += _check_projection(alias, name, recorded.get(name, {}), loaded)
    orphans = {name for name, tables in recorded.items() if tables.keys() & loaded}
    if not all(map(is_own, loaded)):
        orphans.update(flushed_projections(connection))
    warnings += (
        f"projection {name} has no offsets. If this load holds its read model, events would be "
        f"applied twice. Load the app `bridge` from the same dump, or {_REBUILD}."
        for name in sorted(orphans.difference(projections))
    )
    return warnings


def _check_contents(contents: _Tables, loaded: Collection[str]) -> Iterator[str]:
    if OFFSETS not in loaded:
        return
    if FROM_START not in contents:
        lacking = "a list of the tables that had rows"
    elif not (lacking := _lacking(contents.keys() - {FROM_START}, loaded)):
        return
    yield (
        f"offsets were loaded without {lacking}. {_INDIRECT} Unless you load the read models from "
        f"the same dump, {_REBUILD}."
    )


def _check_projection(
    alias: str, name: str, tables: _Tables, loaded: Collection[str]
) -> Iterator[str]:
    has_offsets, problems = OFFSETS in loaded, []
    for table, expected in sorted(tables.items()):
        if expected is None:
            if table in loaded:
                problems.append(f"rows of {table} were loaded without the offsets")
        elif has_offsets or table in loaded:
            found = count_rows(connections[alias], table) or 0
            if found != expected:
                problems.append(f"{table} has {found} rows, but had {expected} at these offsets")
            elif found and table not in loaded:
                problems.append(f"the rows of {table} are not from the load of the offsets")
            if found >= expected:
                row = models.ProjectionTable.objects.using(alias).filter(pk=(name, table))
                row.update(expected_rows=None)
    if problems:
        yield (
            f"projection {name} may lose events or apply them twice: {'; '.join(problems)}. Unless "
            f"you load its read model and its offsets from one dump, {_REBUILD}."
        )


def _lacking(tables: Iterable[str], present: Collection[str]) -> str:
    found = sorted(set(tables).difference(present))
    more = f" and {len(found) - _MAX_NAMED} more tables" if len(found) > _MAX_NAMED else ""
    return _listed(found[:_MAX_NAMED]) + more


def _tables_of(model: Any) -> Iterator[str]:
    """Yield the tables whose rows the dump of a model holds."""
    if not model._meta.proxy:
        yield table_of(model)
        links = (field.remote_field.through for field in model._meta.local_many_to_many)
        yield from (table_of(link) for link in links if link._meta.auto_created)


def _projections_with_offsets(alias: str) -> list[str]:
    """Return none also if the table is missing or unreadable: the command did not need it."""
    with suppress(DatabaseError), savepoint(connections[alias]):
        names = models.ProjectionOffset.objects.using(alias).values_list("projection", flat=True)
        return sorted(names.distinct())
    return []


def _recorded_tables(alias: str) -> dict[str, dict[str, int | None]]:
    found: dict[str, dict[str, int | None]] = {}
    with suppress(DatabaseError), savepoint(connections[alias]):
        for row in models.ProjectionTable.objects.using(alias).all():
            found.setdefault(row.projection, {})[row.table_name] = row.expected_rows
    return found


def _listed(names: Iterable[str]) -> str:
    return ", ".join(sorted(names))
