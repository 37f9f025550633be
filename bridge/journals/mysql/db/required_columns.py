"""Compare a table's columns with those that its layout requires."""

from collections.abc import Iterator, Mapping

from bridge.journals.mysql.db.catalog import INTEGER_TYPES, MysqlColumn, unique_keys
from bridge.journals.mysql.db.column_sql import MAX_ID_CHARACTERS
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.table import MysqlTable
from bridge.journals.ports.findings import Finding, warning
from bridge.journals.shared.rows.required_columns import ColumnTypes, Required, differences
from bridge.layouts import Layout, reference

__all__ = ["has_unique_key", "lossy_columns", "merges_ids", "wrong_columns", "wrong_copies"]

_TEXT = ("char", "varchar", "tinytext", "text", "mediumtext", "longtext")
_BYTES = ("blob", "mediumblob", "longblob", "varbinary")
_NUMBER = ("int", "bigint")
_INTEGERS = sorted(INTEGER_TYPES)
_TYPES = ColumnTypes(
    key=(*_TEXT, *_INTEGERS, "binary(16)", "enum", "uuid"),
    sequence_nr=_INTEGERS,
    text_payload=(*_TEXT, "json", "uuid", *_NUMBER),
    binary_payload=_BYTES,
    times={
        "ms": _NUMBER,
        "s": (*_NUMBER, "decimal", "double", "float"),
        "time": ("datetime", "timestamp"),
        "text": _TEXT,
    },
)

_EVENTS = {
    "ordering": _NUMBER,
    "persistence_id": _TEXT,
    "sequence_nr": _NUMBER,
    "event_type": _TEXT,
    "content_type": _TEXT,
    "payload": _BYTES,
    "tags": _TEXT,
    "metadata": _TEXT,
    "timestamp_ms": _NUMBER,
}
_OUTBOX = {
    "ordering": _NUMBER,
    "persistence_id": _TEXT,
    "sequence_nr": _NUMBER,
    "payload": _BYTES,
    "tags": _TEXT,
    "timestamp": _NUMBER,
    "event_type": _TEXT,
    "metadata": _TEXT,
}
_ALL_OF_UNICODE = frozenset({"utf8mb4", "utf16", "utf16le", "utf32", "gb18030"})
_NARROW_MAX = 65_535
"""The capacity of TEXT and BLOB. The next size, 16 MiB, exceeds a usual Kafka record by far."""


def wrong_columns(found: Mapping[str, MysqlColumn], table: MysqlTable) -> list[str]:
    """Describe each missing or mistyped column of the journal."""
    if not table.layout.is_own:
        return _wrong(found, _TYPES.required(table.layout))
    return [*_wrong(found, _EVENTS), *_wrong_ids(found)]


def wrong_copies(found: Mapping[str, MysqlColumn]) -> list[str]:
    """Describe each missing or mistyped column of the outbox."""
    return [*_wrong(found, _OUTBOX), *_wrong_ids(found)]


def _wrong(found: Mapping[str, MysqlColumn], required: Required) -> list[str]:
    types = {name: (found[name].kind, found[name].declared) for name in required if name in found}
    return differences(required, types)


def _wrong_ids(found: Mapping[str, MysqlColumn]) -> list[str]:
    ids = found.get("ordering")
    if ids is None or ids.numbers_rows:
        return []
    return ["column ordering is not the AUTO_INCREMENT primary key"]


def has_unique_key(session: MysqlSession, table: MysqlTable) -> bool:
    """Return whether a unique key prevents two rows with one id and sequence number."""
    layout = table.layout
    if layout.is_own or layout.sequence_nr is None:
        return True
    key = {name.lower() for name in layout.key}
    return any(unique <= key for unique in unique_keys(session, table.table))


def lossy_columns(found: Mapping[str, MysqlColumn], table: MysqlTable) -> Iterator[Finding]:
    """Warn of column types that change a value, or allow one that would be parked."""
    layout = table.layout
    if layout.is_own:
        return
    holder = reference(layout.payload).column
    payload = found.get(holder)
    if payload is not None and 0 < payload.length <= _NARROW_MAX:
        yield warning(
            f"{table.table}: column {holder} is {payload.declared.upper()}, which holds "
            f"only {payload.length:,} characters or bytes: a session without a strict sql_mode, "
            "or INSERT IGNORE, cuts a longer payload, and it is published cut",
            f"use {'LONGBLOB' if layout.binary else 'LONGTEXT'}",
        )
    for name in layout.names:
        if name not in found:
            continue
        if loss := _loss(name, found[name], layout, copied=table.install is not None):
            yield warning(f"{table.table}: column {name} {loss[0]}", loss[1])


def _loss(
    name: str, column: MysqlColumn, layout: Layout, *, copied: bool
) -> tuple[str, str] | None:
    if name == layout.timestamp and column.kind == "float":
        return "is FLOAT, which rounds times by up to a minute", "use DATETIME(3) or DOUBLE"
    if name == layout.payload and column.kind in {"json", "char"}:
        lost = "trailing spaces" if column.kind == "char" else "key order, white space and digits"
        return f"is {column.kind.upper()}, which does not keep {lost}", "use LONGTEXT"
    if name == layout.payload and column.charset not in {None, *_ALL_OF_UNICODE}:
        return (
            f"has character set {column.charset}: the server refuses other characters, or "
            "stores '?' for them",
            "convert it to utf8mb4",
        )
    if name in layout.persistence_id and copied and column.length > MAX_ID_CHARACTERS:
        return (
            f"can hold ids of more than {MAX_ID_CHARACTERS} characters, whose events are parked",
            "keep ids shorter",
        )
    return None


def merges_ids(column: MysqlColumn) -> bool:
    """Return whether the column treats different ids as equal, such as `Order-1` and `order-1`."""
    collation = None if column.kind == "enum" else column.collation
    return collation is not None and not collation.endswith("_bin")
