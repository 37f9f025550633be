"""Load this backend's named statements, and fill in the names of one journal."""

from collections.abc import Mapping

from bridge.core.model.limits import MAX_ID_BYTES, STAND_IN_PREFIX
from bridge.journals.mysql.db.catalog import INTEGER_TYPES, MysqlColumn
from bridge.journals.mysql.db.column_sql import (
    MAX_ID_CHARACTERS,
    RowExpressions,
    fragment,
    stand_in,
)
from bridge.journals.mysql.db.table import MysqlTable, quoted
from bridge.journals.mysql.db.variants import variant, variant_key
from bridge.journals.shared.named_sql import named_statements
from bridge.journals.shared.rows.typed_ids import integer_id, uuid_bytes
from bridge.layouts import Layout, reference

__all__ = ["INLINE_BYTES", "MysqlStatements", "load"]

INLINE_BYTES = 65_536
"""A larger value is fetched alone, unless a page has room for many of them."""


def load(file: str, name: str) -> str:
    """Return a statement without filling it in."""
    return named_statements("bridge.journals.mysql", file)[name]


class MysqlStatements:
    """The statements for one journal.

    `{journal}` is the table that applications write to, with our column names. Its `persistence_id`
    compares byte by byte and has no index; `raw_id` and `raw_nr` are the table's own columns.

    Args:
        collation: see `exact_collation`.
        inline_bytes: the largest value that comes with its row.
        columns: of the journal; needed by statements that read it.
        keyed: events without sequence numbers are in `{journal}`, with those of `bridge_keys`,
            or of `bridge_before` if the binary log is read.
    """

    def __init__(
        self,
        table: MysqlTable,
        collation: str,
        inline_bytes: int = INLINE_BYTES,
        columns: Mapping[str, MysqlColumn] | None = None,
        *,
        keyed: bool = False,
    ) -> None:
        layout, columns = table.layout, columns or {}
        self.inline_bytes = inline_bytes
        self._id_column = None if _has_derived_id(layout) else columns.get(layout.persistence_id[0])
        row = RowExpressions(layout, columns, "raw", copied=table.reader is None)
        is_unicode = fragment("is_unicode", text="CONVERT(persistence_id USING utf8mb4)")
        exact = "journal.persistence_id"
        fits = f"CHAR_LENGTH({exact}) <= {MAX_ID_CHARACTERS}"
        is_enum = self._id_column is not None and self._id_column.kind == "enum"
        self._values = {
            "collation": collation,
            "journal_table": quoted(table.table),
            "read_table": quoted(table.read_table),
            "exact_id": exact,
            "stored_id": f"IF({fits}, {exact}, {stand_in(exact)})",
            "read_id": f"IF({is_unicode}, persistence_id, {stand_in('persistence_id')})",
            "paged_id": "persistence_id" if is_enum else "raw_id",  # an enum sorts by its index
            "inline": str(inline_bytes),
            "time": quoted(table.layout.time_alias),
            "content_type": layout.content_type_column or "NULL",
            "copied_tags": load("source", "tags_copied") if table.layout.tag_table else "tags",
            "numbered": "NOT NULL" if layout.sequence_nr else "NULL",
            **_sources(table, columns, row, collation, keyed=keyed),
        }
        self._values["app"], self._values["reader"] = table.reader or ("", "")
        of_copy = {"id": self._values["read_id"], "tags": self._values["copied_tags"]}
        of_row = {"id": exact, "tags": "tags"}
        if table.reader is None:
            is_backfill = self.get("backfill", "is_backfill")
        else:
            is_backfill = "TRUE" if table.is_unnumbered else self.get("backfill", "is_before")
        self._values |= {
            "columns": self.get("read", "columns", **of_copy),
            "backfill_columns": self.get("read", "columns", **of_row),
            "content": self.get("read", "content", **of_copy),
            "backfill_content": self.get("read", "content", **of_row),
            "is_backfill": is_backfill,
            "was_purged": self.get("backfill", "was_purged"),
            "backfill_rows": self.get("backfill", "rows"),
        }

    def get(self, file: str, name: str, **values: str) -> str:
        """Return a statement; `values` fill its further placeholders."""
        return self.fill(load(file, name), **values)

    def fill(self, template: str, **values: str) -> str:
        """Fill the same placeholders in any template; `values` take precedence."""
        return template.format_map(self._values | values)

    def raw_id(self, persistence_id: str) -> object:
        """Return the value of the journal's id column that is published as this id."""
        column = self._id_column
        if column is not None and column.kind in INTEGER_TYPES:
            return integer_id(persistence_id)
        return uuid_bytes(persistence_id) if column and column.is_binary_uuid else persistence_id

    def for_entity(
        self, name: str, persistence_id: str, first: int, last: int
    ) -> tuple[str, dict[str, object]]:
        """Return a statement of `read.sql` on a range of an entity's events, and its parameters."""
        suffix = "stand_in" if persistence_id.startswith(STAND_IN_PREFIX) else "entity"
        conditions = {
            "of_entity": self.get("read", f"of_{suffix}"),
            "rows_of_entity": self.get("read", f"rows_of_{suffix}"),
        }
        raw_id = self.raw_id(persistence_id)
        params = {"pid": persistence_id, "raw_id": raw_id, "first": first, "last": last}
        return self.get("read", name, **conditions), params


def _has_derived_id(layout: Layout) -> bool:
    is_path = bool(reference(layout.persistence_id[0]).members)
    return layout.optional_key or layout.binary_key or is_path


def _row_key(layout: Layout, found: Mapping[str, MysqlColumn]) -> str | None:
    """Return the column that most likely has an index to find a row without a sequence number."""
    if layout.identity is None:
        return None
    primary = [name for name, column in found.items() if column.is_primary]
    return primary[0] if len(primary) == 1 else layout.id or layout.identity


def _sources(
    table: MysqlTable,
    found: Mapping[str, MysqlColumn],
    row: RowExpressions,
    collation: str,
    *,
    keyed: bool,
) -> dict[str, str]:
    """Return the journal as table expressions; each needs an alias after it."""
    width = MAX_ID_BYTES if table.reader else MAX_ID_CHARACTERS  # a narrow type sorts faster
    layout = table.layout
    exact_id = f"CONVERT(LEFT({row.persistence_id}, {width}) USING utf8mb4) COLLATE {collation}"
    raw_id = exact_id if _has_derived_id(layout) else row.column(layout.persistence_id[0])
    row_key = _row_key(layout, found)
    number = row.column(layout.sequence_nr) if layout.sequence_nr else "0"
    columns = {
        "persistence_id": exact_id,
        "sequence_nr": f"COALESCE({row.number}, 0)",
        "payload": row.payload,
        "tags": row.tags,
        table.layout.time_alias: row.event_time,
        "event_type": row.text(layout.event_type),
        "content_type": row.text(layout.content_type_column),
        "metadata": row.metadata,
        "moment": f"COALESCE({row.time}, 0)" if layout.timestamp else "0",
        "is_event": row.is_event,
        "raw_id": raw_id,
        "raw_nr": number,
        # Together these find the row by an index.
        "row_key": row.column(row_key) if row_key else raw_id,
        "row_nr": number,
    }

    def select(wanted: str, join: str = "", **more: str) -> str:
        selected = ", ".join(f"{sql} AS {quoted(name)}" for name, sql in (columns | more).items())
        return f"(SELECT {selected} FROM {quoted(table.table)} AS raw {join} WHERE {wanted})"

    unsent = f"{row.is_event} AND NOT {row.is_sent}" if layout.sent else row.is_event
    journal = select(row.is_event if layout.sequence_nr else "FALSE")
    is_listed = layout.identity is not None and not table.has_keys
    key = f"{row.listed_key} COLLATE {collation}" if is_listed else row.event_key
    own_variant = variant(layout, row)
    variants = {"variant": own_variant, "variant_key": variant_key(key, own_variant)}
    if keyed:
        app, reader = table.reader or ("", "")
        join = load("backfill", "join_before" if table.reader else "join_keys")
        known = "known.sequence_nr" if table.reader else "known.number"
        numbers = dict.fromkeys(("sequence_nr", "raw_nr", "moment"), known)
        # A log's list decides alone, and it can have rows that are marked as sent.
        wanted = row.is_event if table.reader else unsent
        journal = select(
            wanted, join.format(key=key, app=app, reader=reader, **variants), **numbers
        )
    moment = row.column(layout.id) if layout.id else columns["moment"]
    rising = found.get(layout.id or "")
    age = moment if rising and rising.kind in INTEGER_TYPES else columns["moment"]
    more = {"event_key": key, "event_id": row.event_id, "moment": moment, "age": age}
    more |= variants if table.has_keys else {}
    return {
        "journal": journal,
        "marked": select("TRUE"),
        "waiting": select(unsent, "", **more),
        "sent_or_not": select(row.is_event, "", **more, is_sent=row.is_sent),
    }
