"""Kafka Connect's schemas, and the bytes that its JsonConverter and StringConverter write.

The bytes must be exact, because a key's bytes select its partition.
"""

import math
import re
from base64 import b64encode
from decimal import Decimal
from functools import lru_cache
from typing import Literal, NamedTuple

__all__ = ["ConnectSchema", "ConnectValue", "Converter", "convert", "java_string"]

Converter = Literal["string", "json", "json-schemas", "bytes", "avro", "apicurio-avro"]
"""StringConverter, JsonConverter without and with ``schemas.enable``, BinaryDataConverter, or
Confluent's or Apicurio's AvroConverter."""

type ConnectValue = (
    "bool | int | float | str | bytes | list[ConnectValue] | dict[str, ConnectValue] | None"
)
"""A value that fits its schema. A struct is a dict with all of the schema's fields, in order."""

_MAX_CACHED = 1_000
_ESCAPED = re.compile('["\\\\\x00-\x1f\ud800-\udfff\U00010000-\U0010ffff]')
_SHORT_ESCAPES = {
    '"': '\\"',
    "\\": "\\\\",
    "\b": "\\b",
    "\f": "\\f",
    "\n": "\\n",
    "\r": "\\r",
    "\t": "\\t",
}


class ConnectSchema(NamedTuple):
    """A schema. `type` is spelled as in JsonConverter's output."""

    type: str
    optional: bool = True
    name: str | None = None
    version: int | None = None
    fields: tuple[tuple[str, ConnectSchema], ...] = ()
    items: ConnectSchema | None = None


def convert(converter: Converter, schema: ConnectSchema, value: ConnectValue) -> bytes | None:
    """Return the key or value of a record, as a converter without a registry writes it."""
    if converter == "json":
        return _json(value).encode()
    if converter == "json-schemas":
        return f'{{"schema":{_schema_json(schema)},"payload":{_json(value)}}}'.encode()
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
    return _json(value)


def _json(value: ConnectValue) -> str:
    match value:
        case str():
            return _quoted(value)
        case dict():
            return f"{{{','.join([f'{_quoted(name)}:{_json(v)}' for name, v in value.items()])}}}"
        case list():
            return f"[{','.join(map(_json, value))}]"
        case float():
            return _double(value) if math.isfinite(value) else f'"{_double(value)}"'
        case bytes():
            return f'"{b64encode(value).decode()}"'
    return "null" if value is None else str(value).lower()


def _quoted(text: str) -> str:
    return f'"{_ESCAPED.sub(_escape, text)}"'


def _escape(found: re.Match[str]) -> str:
    """Escape as Jackson does: in upper case, and with a surrogate pair above U+FFFF."""
    if short := _SHORT_ESCAPES.get(found[0]):
        return short
    units = found[0].encode("utf-16-be", "surrogatepass").hex(" ", 2).upper()
    return "".join(f"\\u{unit}" for unit in units.split())


def _double(number: float) -> str:
    """Format as ``Double.toString`` does since Java 19: the shortest digits that round-trip."""
    if math.isinf(number):
        return "Infinity" if number > 0 else "-Infinity"
    if number == 0 or 1e-3 <= abs(number) < 1e7:
        return repr(number)
    mantissa, _, exponent = f"{Decimal(repr(number)).normalize():E}".partition("E")
    return f"{mantissa if '.' in mantissa else f'{mantissa}.0'}E{int(exponent)}"


@lru_cache(_MAX_CACHED)
def _schema_json(schema: ConnectSchema) -> str:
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
