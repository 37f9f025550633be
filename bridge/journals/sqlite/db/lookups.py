"""Conditions and parameters that find rows by their published keys."""

from bridge.core.model.limits import STAND_IN_PREFIX
from bridge.core.model.positions import SortKey
from bridge.journals.shared.rows.typed_ids import integer_id, uuid_bytes
from bridge.journals.sqlite.db.table import SqliteTable

__all__ = ["entity_lookup", "sort_key_params"]


def entity_lookup(
    table: SqliteTable, persistence_id: str, first: int, last: int
) -> tuple[dict[str, str], dict[str, object]]:
    """Return the conditions for a range of an entity's events, and their parameters.

    `of_entity` is for the table that the relay reads, `rows_of_entity` for the application's.
    """
    is_stand_in = persistence_id.startswith(STAND_IN_PREFIX)
    exact = table.sql("read", "of_stand_in" if is_stand_in else "of_entity")
    indexed = not is_stand_in and len(table.layout.persistence_id) == 1
    in_journal = f"{table.sql('read', 'by_index')} AND {exact}" if indexed else exact
    raw_id = uuid_bytes(persistence_id) or integer_id(persistence_id)
    if isinstance(raw_id, int) and raw_id >= 2**63:
        raw_id = None
    conditions = {"of_entity": exact, "rows_of_entity": in_journal}
    return conditions, {"pid": persistence_id, "raw_id": raw_id, "first": first, "last": last}


def sort_key_params(sort_key: SortKey) -> dict[str, object]:
    """Return a backfill sort key as parameters; ids compare as UTF-8 in any file encoding."""
    return {
        f"after_{i}": part.encode() if isinstance(part, str) else part
        for i, part in enumerate(sort_key)
    }
