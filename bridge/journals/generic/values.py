"""Select and measure columns so that no stored value can make a driver fail."""

import json
from typing import Any

from sqlalchemy import Integer, LargeBinary, Text, cast, func, type_coerce
from sqlalchemy.dialects.mysql import CHAR
from sqlalchemy.sql.elements import ColumnElement
from sqlalchemy.types import NullType

from bridge.core.model.rows import RowKey
from bridge.journals.shared.rows.mapper import usable_id
from bridge.writer.tables import MYSQL_DIALECTS

__all__ = ["as_bytes", "as_text", "row_key", "size_of", "unparsed"]

_SIZE_FUNCTIONS = {"mssql": "datalength", "postgresql": "octet_length"}
"""Others use LENGTH, which on some databases counts the characters of a string."""


def unparsed(column: ColumnElement[Any], dialect: str) -> ColumnElement[Any]:
    """Return a column in a form that neither the driver nor SQLAlchemy parses or validates."""
    if dialect in MYSQL_DIALECTS and column.name != "payload":
        column = cast(cast(column, CHAR(charset="utf8mb4")), LargeBinary)
    elif dialect == "postgresql" and column.name == "metadata":
        column = cast(column, Text)
    return type_coerce(column, NullType())


def size_of(column: ColumnElement[Any], dialect: str) -> ColumnElement[int]:
    """Return the size of a column's value in bytes; 0 for NULL."""
    if dialect == "postgresql" and column.name != "payload":
        column = cast(column, Text)
    elif dialect == "sqlite" and column.name != "payload":
        column = cast(column, LargeBinary)  # LENGTH of a string ends at a NUL
    size = getattr(func, _SIZE_FUNCTIONS.get(dialect, "length"))(column)
    return type_coerce(func.coalesce(size, 0), Integer)


def as_text(value: object) -> str:
    """Return a selected value as a string; a driver may have read it as bytes, or as a list."""
    if isinstance(value, bytes):
        return value.decode("utf-8", "surrogateescape")
    return value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)


def as_bytes(value: Any) -> bytes:
    """Return a selected payload as bytes; SQLite also stores strings and numbers there."""
    if isinstance(value, str | int | float):
        return str(value).encode("utf-8", "surrogateescape")
    return bytes(value)


def row_key(persistence_id: object, sequence_nr: object) -> RowKey:
    """Return a selected key in a form that is safe to store and compare."""
    number = sequence_nr if isinstance(sequence_nr, int) else 0
    return RowKey(usable_id(as_text(persistence_id)) or "", number)
