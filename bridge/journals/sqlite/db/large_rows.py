"""Read rows with large values, without loading a value that exceeds the limits for an event.

Before 3.43, SQL loads a whole string to measure it. A BLOB handle knows the size without that.
"""

import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import cache
from typing import Any, NamedTuple

from bridge.core.model.limits import EventLimits
from bridge.journals.shared.rows.page_builder import Content
from bridge.journals.shared.rows.raw import (
    PERSISTENCE_ID,
    SEQUENCE_NR,
    SORT_KEY,
    RawRow,
    fields_of,
    key_of,
)
from bridge.journals.sqlite.db.lookups import entity_lookup
from bridge.journals.sqlite.db.required_columns import without_rowid
from bridge.journals.sqlite.db.table import SqliteTable

__all__ = ["LargeRows", "small_values_only"]

SMALL_BYTES = 1_048_576
"""A value up to this size is loaded before it is measured."""


@contextmanager
def small_values_only(conn: sqlite3.Connection) -> Iterator[None]:
    """Leave the block, without an error, when a statement is about to load a large value."""
    usual = conn.setlimit(sqlite3.SQLITE_LIMIT_LENGTH, SMALL_BYTES)
    try:
        with suppress(sqlite3.DataError):  # raised for SQLITE_TOOBIG only
            yield
    finally:
        conn.setlimit(sqlite3.SQLITE_LIMIT_LENGTH, usual)


class _Row(NamedTuple):
    """One row: SQL after FROM with its parameters, and where its values are stored."""

    sql: str
    params: dict[str, object]
    table: str
    row_id: int | None
    stored_in: dict[str, str | None]


class LargeRows:
    """Measures and fetches raw rows whose sort key starts with `ordering`, or NULL in the backfill.

    Both methods need the snapshot in which the row was found.
    """

    def __init__(self, conn: sqlite3.Connection, table: SqliteTable, limits: EventLimits) -> None:
        self._conn = conn
        self._table = table
        self._limits = limits
        self._sql = cache(table.sql)

    def sized(self, raw: RawRow) -> RawRow:
        """Return the row with its size."""
        size = len(raw[PERSISTENCE_ID]) + sum(self._sizes(self._find(raw)))
        return (*fields_of(raw)._replace(size=size), *raw[SORT_KEY:])

    def content(self, raw: RawRow) -> Content:
        """Fetch the columns of a row that are within their limits."""
        row = self._find(raw)
        payload_bytes, metadata_bytes = self._sizes(row)
        fits = payload_bytes <= self._limits.payload_bytes
        (payload,) = self._select("payload", row) if fits else (None,)
        fits = metadata_bytes <= self._limits.metadata_bytes
        texts = self._select("texts", row) if fits else (None,) * 4
        return Content(payload_bytes, metadata_bytes, payload, *texts)

    def _find(self, raw: RawRow) -> _Row:
        table, layout = self._table, self._table.layout
        if layout.is_own or raw[SORT_KEY] is not None:
            names = ["payload", "tags", "event_type", "metadata"]
            names += filter(None, [layout.content_type_column])
            sql, id_ = f"{table.read_table} WHERE ordering = :id", raw[SORT_KEY]
            return _Row(sql, {"id": id_}, table.read_table, id_, {name: name for name in names})
        conditions, params = entity_lookup(table, *key_of(raw), raw[SEQUENCE_NR])
        has_rowid = not without_rowid(self._conn, table.table)
        source = table.source_with_rowid if has_rowid else table.source
        stored_in = {
            "payload": layout.payload,
            "tags": layout.tag_column,
            "event_type": layout.event_type,
            "metadata": layout.metadata,
        }
        sql = f"{source} WHERE {conditions['rows_of_entity']}"
        row = _Row(sql, params, table.table, None, stored_in)
        if self._select("size", row, column="NULL") is None:  # a REAL id with many digits
            row = row._replace(sql=f"{source} WHERE {conditions['of_entity']}")
        return row._replace(row_id=self._select("row_id", row)[0]) if has_rowid else row

    def _sizes(self, row: _Row) -> tuple[int, int]:
        payload_bytes, *others = (self._size(row, name) for name in row.stored_in)
        return payload_bytes, sum(others)

    def _size(self, row: _Row, name: str) -> int:
        column = row.stored_in[name]
        if column is not None and row.row_id is not None:
            with (
                suppress(sqlite3.OperationalError),  # NULL and numbers have no handle
                self._conn.blobopen(row.table, column, row.row_id, readonly=True) as value,
            ):
                if len(value) > SMALL_BYTES:
                    return len(value)
        return int(self._select("size", row, column=name)[0])

    def _select(self, name: str, row: _Row, **values: str) -> Any:
        statement = self._sql("read", name, row=row.sql, **values)
        return self._conn.execute(statement, row.params).fetchone()
