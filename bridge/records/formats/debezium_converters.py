"""Kafka Connect's schemas, and the bytes that its JsonConverter and StringConverter write.

The bytes must be exact, because a key's bytes select its partition.
"""

import json
import math
import re
from decimal import Decimal
from functools import lru_cache
from typing import Literal, NamedTuple

import msgspec

__all__ = ["ConnectSchema", "ConnectValue", "Converter", "convert", "java_string", "parse_double"]

Converter = Literal["string", "json", "json-schemas", "bytes", "avro", "apicurio-avro"]
"""StringConverter, JsonConverter without and with ``schemas.enable``, BinaryDataConverter, or
Confluent's or Apicurio's AvroConverter."""

type ConnectValue = (
    "bool | int | float | str | bytes | list[ConnectValue] | dict[str, ConnectValue] | None"
)
"""A value that fits its schema. A struct is a dict with all of the schema's fields, in order.
A float comes from `parse_double`."""

_MAX_CACHED = 1_000
_ESCAPED = re.compile(r"\\\\|\\u([0-9a-f]{4})|[\U00010000-\U0010ffff]")
"""An escaped backslash, so that a "u" after it is left alone, and what Jackson writes otherwise."""


class ConnectSchema(NamedTuple):
    """A schema. `type` is spelled as in JsonConverter's output."""

    type: str
    optional: bool = True
    name: str | None = None
    version: int | None = None
    fields: tuple[tuple[str, ConnectSchema], ...] = ()
    items: ConnectSchema | None = None


class _Scientific(float):
    """A double that Java may print with an exponent. All others it prints as Python does."""


def parse_double(text: str) -> float:
    """Return the value of a JSON number. Its type tells the JSON writer how to print it."""
    number = float(text)
    return number if _is_plain(number) else _Scientific(number)


def convert(converter: Converter, schema: ConnectSchema, value: ConnectValue) -> bytes | None:
    """Return the key or value of a record, as a converter without a registry writes it."""
    if converter == "json":
        return _json(value)
    if converter == "json-schemas":
        return b'{"schema":%b,"payload":%b}' % (_schema_json(schema), _json(value))
    if value is None or isinstance(value, bytes):
        return value
    return java_string(value).encode(errors="replace")  # Java writes "?" for a lone surrogate


def java_string(value: ConnectValue) -> str:
    """Return what Java's ``toString`` gives for a value."""
    match value:
        case str():
            return value
        case float():
            return _double(value)
        case list():
            return f"[{', '.join(map(java_string, value))}]"
        case dict():
            present = (f"{name}={java_string(v)}" for name, v in value.items() if v is not None)
            return f"Struct{{{','.join(present)}}}"
    return _json(value).decode()


def _json(value: ConnectValue) -> bytes:
    """Write JSON as Jackson does."""
    data = _compact_json(value)
    if data.isascii() and b"\\u" not in data:
        return data
    return _ESCAPED.sub(_escape, data.decode()).encode()


def _compact_json(value: ConnectValue) -> bytes:
    try:
        return _ENCODER.encode(value)
    except UnicodeEncodeError:  # msgspec refuses a lone surrogate, so it gets only the other parts
        match value:
            case dict():
                members = (b"%b:%b" % tuple(map(_compact_json, pair)) for pair in value.items())
                return b"{%b}" % b",".join(members)
            case list():
                return b"[%b]" % b",".join(map(_compact_json, value))
        return json.dumps(value, ensure_ascii=False).encode(errors="backslashreplace")


def _scientific_json(number: _Scientific) -> msgspec.Raw | str:
    text = _double(number)
    return msgspec.Raw(text) if math.isfinite(number) else text


_ENCODER = msgspec.json.Encoder(enc_hook=_scientific_json)


def _escape(found: re.Match[str]) -> str:
    """Escape as Jackson does: in upper case, and with a surrogate pair above U+FFFF."""
    if found[0] == "\\\\":
        return found[0]
    units = found[1] or found[0].encode("utf-16-be").hex(" ", 2)
    return "".join(f"\\u{unit}" for unit in units.upper().split())


def _is_plain(number: float) -> bool:
    return 1e-3 <= abs(number) < 1e7 or number == 0


def _double(number: float) -> str:
    """Format as ``Double.toString`` does since Java 19: the shortest digits that round-trip."""
    if math.isinf(number):
        return "Infinity" if number > 0 else "-Infinity"
    if _is_plain(number):
        return repr(number)
    mantissa, _, exponent = f"{Decimal(repr(number)).normalize():E}".partition("E")
    return f"{mantissa if '.' in mantissa else f'{mantissa}.0'}E{int(exponent)}"


@lru_cache(_MAX_CACHED)
def _schema_json(schema: ConnectSchema) -> bytes:
    return _json(_described(schema))


def _described(schema: ConnectSchema) -> dict[str, ConnectValue]:
    found: dict[str, ConnectValue] = {"type": schema.type}
    if schema.type == "struct":
        found["fields"] = [_described(below) | {"field": name} for name, below in schema.fields]
    if schema.items is not None:
        found["items"] = _described(schema.items)
    found["optional"] = schema.optional
    if schema.name is not None:
        found["name"] = schema.name
    if schema.version is not None:
        found["version"] = schema.version
    return found
