"""Find the read models that a dump or a load separates from their offsets."""

from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import Any, Final

from django.db import DatabaseError, connections
from django.db.models import QuerySet

from bridge.core.plurals import count_of
from bridge.django import models
from bridge.django.apps import BridgeAppConfig
from bridge.django.dump_contents import changed_tables, contents_of, models_by_table
from bridge.django.flushing import flushed_projections
from bridge.django.table_names import FROM_START, count_rows, savepoint, table_of
from bridge.drivers.written_tables import is_own

__all__ = ["OFFSETS", "check_load", "checked_dump"]

OFFSETS: Final = table_of(models.ProjectionOffset)

_STATE: Final = (
    models.ProjectionOffset,
    models.ProjectionDeadLetter,
    models.ProjectionHead,
    models.ProjectionLateEvent,
)
_MAX_NAMED: Final = 10

_REBUILD: Final = "rebuild the read model with `manage.py bridge projection reset`"
_INDIRECT: Final = "If a handler writes to one, even through a trigger,"

_Tables = Mapping[str, int | None]
"""The recorded tables of a projection, each with its `expected_rows`."""


@contextmanager
def checked_dump(alias: str, dumped: Collection[Any], *, all_rows: bool) -> Iterator[list[str]]:
    """Enclose the dump of these models, and yield a sentence for each way in which it is partial.

    Args:
        all_rows: the dump uses the models' base managers, not their default ones.
    """
    warnings, contents = [], None
    projections = _projections_with_offsets(alias)
    missing = _listed(model._meta.label for model in _STATE if model not in dumped)
    if projections and missing and any(m._meta.app_label != BridgeAppConfig.label for m in dumped):
        warnings.append(
            f"this dump leaves out {missing}. If it holds a read model, the projection may apply "
            "events again or lose them after a load. Dump the app `bridge` with it, or after the "
            f"load {_REBUILD}."
        )
    if projections and models.ProjectionOffset in dumped:
        held = {table for model in dumped for table in _tables_of(model)}
        contents = contents_of(alias, held)
        if lacking := _listed(_not_all_dumped(alias, contents, held, all_rows=all_rows)):
            warnings.append(
                f"this dump holds the offsets of projection {_listed(projections)}, but not all "
                f"rows of {lacking}. {_INDIRECT} dump those too, or after the load {_REBUILD}."
            )
        contents[FROM_START] = None  # shows that the list is there, even if it is empty
    token = models.dumped_contents.set(contents)
    try:
        yield warnings
    finally:
        models.dumped_contents.reset(token)


def _not_all_dumped(
    alias: str, contents: _Tables, held: Collection[str], *, all_rows: bool
) -> Iterator[str]:
    by_table = models_by_table()
    for table, digest in contents.items():
        if table not in held or digest is None:
            yield table
            continue
        model = by_table[table]
        manager = model._base_manager if all_rows else model._default_manager
        if manager.using(alias).count() < QuerySet(model).using(alias).count():
            yield table


def check_load(alias: str, loaded: Collection[str]) -> list[str]:
    """Return the warnings for a load of these tables, and clear the sizes that are reached."""
    connection, recorded = connections[alias], _recorded_tables(alias)
    projections, contents = _projections_with_offsets(alias), recorded.pop(models.CONTENTS, {})
    if contents:
        models.ProjectionTable.objects.using(alias).filter(projection=models.CONTENTS).delete()
    warnings = []
    if projections and OFFSETS in loaded:
        has_list = contents.pop(FROM_START, 0) is None
        changed = changed_tables(alias, contents) if has_list else {"the tables"}
        loaded = {*loaded, *(contents.keys() - changed)}  # Django skips a link that is there
        if changed:
            warnings.append(
                f"the rows of {_listed(changed)} are not known to be those at the loaded offsets: "
                "some may be missing, left over, or changed by a trigger or a signal during the "
                f"load. {_INDIRECT} {_REBUILD}."
            )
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
                rows = count_of(found, "row")
                problems.append(f"{table} has {rows}, but had {expected} at these offsets")
            elif found and table not in loaded:
                problems.append(f"the rows of {table} are not from the load of the offsets")
            if found >= expected:
                row = models.ProjectionTable.objects.using(alias).filter(pk=(name, table))
                row.update(expected_rows=None, storage_id=None, has_rows=found > 0)
    if problems:
        yield (
            f"projection {name} may lose events or apply them twice: {'; '.join(problems)}. Unless "
            f"you load its read model and its offsets from one dump, {_REBUILD}."
        )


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
    found = sorted(names)
    more = f" and {len(found) - _MAX_NAMED} more" if len(found) > _MAX_NAMED else ""
    return ", ".join(found[:_MAX_NAMED]) + more
