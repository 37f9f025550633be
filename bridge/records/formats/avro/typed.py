"""Format ``avro`` with schemas: the JSON payload as a record of its event type."""

from collections.abc import Callable, Mapping
from typing import Final

from bridge.core.model.rows import JournalRow
from bridge.documents import LimitError
from bridge.errors import shortened
from bridge.records.formats.avro.framing import SchemaId, datum_of, framed
from bridge.records.formats.avro.from_json import JsonConverter
from bridge.records.formats.avro.scalars import MismatchError
from bridge.records.formats.avro.schema import AvroSchema
from bridge.records.formats.avro.times import TimeRules
from bridge.records.formats.base import Payload, RecordFormat, UnencodableError, Written
from bridge.records.formats.exact_json import is_deeper_than, parse_json, write_json
from bridge.records.headers import DEFAULT_EVENT_TYPE

__all__ = ["TypedAvroFormat", "decode_typed"]

_MAX_DEPTH: Final = 250
"""Levels of a payload. A projection's stack suffices for this many."""


class TypedAvroFormat(RecordFormat):
    """The JSON payload as a record of its event type's schema.

    Args:
        schemas: by event type.
        registered: by event type, a function that returns a registered schema, and raises as
            `SchemaId` does. It has priority over `schemas`.
    """

    name = "avro-typed"
    varies_by_topic = True

    def __init__(
        self,
        schemas: Mapping[str, AvroSchema],
        schema_id: SchemaId,
        times: TimeRules | None = None,
        registered: Mapping[str, Callable[[], AvroSchema]] | None = None,
    ) -> None:
        self._schemas = schemas
        self._schema_id = schema_id
        self._times = times or TimeRules()
        self._registered = registered or {}
        self._converters: dict[str, tuple[AvroSchema, JsonConverter]] = {}

    def write(self, row: JournalRow, topic: str) -> Written:
        event_type, payload = row.event_type or DEFAULT_EVENT_TYPE, row.payload or b""
        schema, converter = self._converters.get(event_type) or self._compile(row, event_type)
        try:
            value = parse_json(payload)
            may_be_deep = payload.count(b"{") + payload.count(b"[") > _MAX_DEPTH
            if may_be_deep and is_deeper_than(_MAX_DEPTH, value):
                raise MismatchError(f"is nested too deeply: the limit is {_MAX_DEPTH} levels")
            datum = converter.convert(value)
        except MismatchError as e:
            raise UnencodableError(f"${e.path} {e} ({schema.name})") from None
        except ValueError as e:
            raise UnencodableError(f"its payload is not valid JSON: {e}") from None
        return framed(row, schema, datum, self._schema_id(topic, schema))

    def _compile(self, row: JournalRow, event_type: str) -> tuple[AvroSchema, JsonConverter]:
        fetch = self._registered.get(event_type)
        schema = fetch() if fetch else self._schemas.get(event_type)
        if schema is None:
            where = "records.subjects" if self._registered else "records.schemas"
            raise UnencodableError(
                f"{where} has no schema for its type {shortened(repr(row.event_type))}"
                if row.event_type
                else "it has no type to select a schema by; see columns.event_type_path"
            )
        try:
            found = schema, JsonConverter(schema.type, event_type, self._times)
        except (LimitError, MismatchError) as e:
            raise UnencodableError(f"its schema {schema.name} {e}") from None
        self._converters[event_type] = found
        return found


def decode_typed(value: bytes, schema: AvroSchema) -> Payload:
    """Return a typed record as JSON. Raises ValueError if it is malformed."""
    return Payload(write_json(schema.read(datum_of(value))), "application/json")
