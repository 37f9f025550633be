"""The schema and value that Debezium gives a column. Journals deliver all columns as strings."""

import re
from collections.abc import Callable, Mapping
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from functools import partial
from typing import Final
from uuid import UUID

from bridge.records.formats.debezium_converters import ConnectSchema, ConnectValue, java_string

__all__ = ["COLUMN_TYPES", "KEY_TYPES", "NOT_NULL", "PAYLOAD_TYPES", "ColumnType"]

NOT_NULL: Final = " not null"
KEY_TYPES: Final = ("text", "uuid", "tinyint", "smallint", "integer", "bigint", "binary(16)")
PAYLOAD_TYPES: Final = ("json", "mysql-json", "text", "bytea")
COLUMN_TYPES: Final = (
    *KEY_TYPES,
    *("json", "mysql-json", "boolean", "timestamp", "timestamp(3)"),
    *("timestamptz", "timestamptz(3)", "timestamptz(0)"),
)

_ZONED: Final = "io.debezium.time.ZonedTimestamp"
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_JSON_TOKEN: Final = re.compile(r'"(?:[^"\\]++|\\.)*+"|[0-9]++[.e][0-9e+-]+| ')


def _boolean(text: str) -> bool:
    return ("false", "true", "0", "1").index(text) % 2 == 1


def _compact(text: str) -> str:
    """Print MySQL's JSON as Debezium does when it reads the binary log."""
    return _JSON_TOKEN.sub(_reprinted, text)


def _reprinted(found: re.Match[str]) -> str:
    token = found[0].strip()
    if token.startswith('"'):
        return re.sub(r"\\u(00..)|\\.", lambda e: f"\\u{e[1].upper()}" if e[1] else e[0], token)
    # Where Java would print an exponent, Debezium prints all digits of the double.
    return f"{Decimal(float(token)):f}" if token and "E" in java_string(float(token)) else token


def _instant(text: str) -> datetime:
    time = datetime.fromisoformat(text)
    return time.astimezone(UTC) if time.tzinfo else time.replace(tzinfo=UTC)


def _microseconds(text: str) -> int:
    return (_instant(text) - _EPOCH) // timedelta(microseconds=1)


def _zoned(timespec: str, text: str) -> str:
    return _instant(text).isoformat(timespec=timespec).replace("+00:00", "Z")


_TYPES: Final[Mapping[str, tuple[str, str | None, Callable[[str], ConnectValue]]]] = {
    "text": ("string", None, str),
    "uuid": ("string", "io.debezium.data.Uuid", str),
    "json": ("string", "io.debezium.data.Json", str),
    "mysql-json": ("string", "io.debezium.data.Json", _compact),
    "binary(16)": ("bytes", None, lambda text: UUID(text).bytes),
    "bytea": ("bytes", None, str.encode),
    "tinyint": ("int8", None, int),
    "smallint": ("int16", None, int),
    "integer": ("int32", None, int),
    "bigint": ("int64", None, int),
    "boolean": ("boolean", None, _boolean),
    "timestamp": ("int64", "io.debezium.time.MicroTimestamp", _microseconds),
    "timestamp(3)": ("int64", "io.debezium.time.Timestamp", lambda t: _microseconds(t) // 1000),
    "timestamptz": ("string", _ZONED, partial(_zoned, "microseconds")),
    "timestamptz(3)": ("string", _ZONED, partial(_zoned, "milliseconds")),
    "timestamptz(0)": ("string", _ZONED, partial(_zoned, "seconds")),
}
"""SQL type → Connect type, logical name, and parser."""


class ColumnType:
    """A column's SQL type, such as ``bigint not null``.

    Attributes:
        name: the type without ``not null``.
    """

    def __init__(self, declared: str) -> None:
        self.name = declared.removesuffix(NOT_NULL)
        kind, logical, self._parse = _TYPES[self.name]
        self.schema = ConnectSchema(kind, self.name == declared, logical, 1 if logical else None)

    def value(self, text: str | None) -> ConnectValue:
        """Convert a column's string. Raises ValueError or OverflowError if it has another type.

        Journals omit both NULL and empty columns, so None is empty if the column cannot be NULL.
        """
        return None if text is None and self.schema.optional else self._parse(text or "")
