"""The Avro schemas and bytes that Confluent's and Apicurio's AvroConverter derive from Connect's.

A registry finds a schema by its text, so attributes are in the order in which Java writes them.
"""

import json
from collections.abc import Callable
from functools import lru_cache
from typing import Any, Final, Literal

from bridge.records.formats.avro.framing import with_schema_id
from bridge.records.formats.avro.schema import AvroSchema
from bridge.records.formats.base import UnencodableError
from bridge.records.formats.debezium_converters import ConnectSchema, ConnectValue, Converter

__all__ = ["AVRO_CONVERTERS", "AvroConverter", "PartSchemaId"]

AVRO_CONVERTERS: Final = ("avro", "apicurio-avro")

PartSchemaId = Callable[[str, AvroSchema, Literal["key", "value"]], int]
"""Returns the registry's id of the schema of a topic's keys or values; see `SchemaId`."""

_MAX_CACHED: Final = 1_000
_UNNAMED: Final = "io.confluent.connect.avro.ConnectDefault"
_PRIMITIVES: Final = {"int8": "int", "int16": "int", "int32": "int", "int64": "long"}


class AvroConverter:
    """Writes the keys or the values of records in Confluent's wire format."""

    def __init__(
        self, converter: Converter, part: Literal["key", "value"], schema_id: PartSchemaId
    ) -> None:
        self._is_confluent = converter == "avro"
        self._part: Final = part
        self._schema_id = schema_id

    def has_bare_bytes(self, schema: ConnectSchema) -> bool:
        """Return whether values are written without their length, as only Confluent's does."""
        return self._is_confluent and schema.type == "bytes" and not schema.optional

    def convert(
        self, topic: str, schema: ConnectSchema, value: ConnectValue
    ) -> tuple[bytes, AvroSchema]:
        """Return the bytes of a value that is not null. Raises as `RecordFormat.write` does."""
        if schema.type == "struct" and not self._is_confluent:
            schema = schema._replace(optional=False)  # it takes the schema from the Avro record
        try:
            avro = _avro_schema(schema)
        except ValueError as e:
            raise UnencodableError(f"its {self._part} has no Avro schema: {e}") from None
        is_bare = isinstance(value, bytes) and self.has_bare_bytes(schema)
        datum = value if isinstance(value, bytes) and is_bare else avro.write(value)
        return with_schema_id(self._schema_id(topic, avro, self._part), datum), avro


@lru_cache(_MAX_CACHED)
def _avro_schema(schema: ConnectSchema) -> AvroSchema:
    # Older versions of Avro allow more names, so the converter may have registered such a schema.
    return AvroSchema(json.dumps(_Translation().of(schema, "")), lenient=True)


class _Translation:
    """Translates one schema, in which each record is defined once."""

    def __init__(self) -> None:
        self._names: dict[ConnectSchema, str] = {}

    def of(self, schema: ConnectSchema, namespace: str) -> Any:
        """Return the Avro schema as it is written inside a record of `namespace`."""
        if schema.optional:
            return ["null", self.of(schema._replace(optional=False), namespace)]
        if name := self._names.get(schema):
            space, _, short = name.rpartition(".")
            return short if space == namespace else name
        found: dict[str, Any] = {"type": _PRIMITIVES.get(schema.type, schema.type)}
        if schema.type == "struct":
            found = self._record(schema, namespace)
        elif schema.items is not None:
            found["items"] = self.of(schema.items, namespace)
        attributes = {
            "connect.version": schema.version,
            "connect.name": schema.name,
            "connect.type": schema.type if schema.type in ("int8", "int16") else None,
        }
        found |= {key: value for key, value in attributes.items() if value is not None}
        return found if len(found) > 1 else found["type"]

    def _record(self, schema: ConnectSchema, outer: str) -> dict[str, Any]:
        unnamed = sum(known.name is None for known in self._names)
        name = schema.name or f"{_UNNAMED}{unnamed + 1 if unnamed else ''}"
        self._names[schema] = name
        space, _, short = name.rpartition(".")
        fields = [
            {"name": field, "type": self.of(below, space)}
            | ({"default": None} if below.optional else {})
            for field, below in schema.fields
        ]
        where = {} if space == outer else {"namespace": space}
        return {"type": "record", "name": short, **where, "fields": fields}
