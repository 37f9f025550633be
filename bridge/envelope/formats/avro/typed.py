"""Format ``avro`` with schemas: the JSON payload as a record of its event type."""

from collections.abc import Mapping

from bridge.core.model.rows import JournalRow
from bridge.envelope.formats.avro.framing import SchemaId, datum_of, framed
from bridge.envelope.formats.avro.scalars import MismatchError
from bridge.envelope.formats.avro.schema import AvroSchema
from bridge.envelope.formats.base import Payload, UnencodableError
from bridge.envelope.formats.exact_json import parse_json, write_json
from bridge.envelope.headers import DEFAULT_EVENT_TYPE
from bridge.envelope.outbound import OutboundRecord
from bridge.errors import shortened

__all__ = ["TypedAvroFormat", "decode_typed"]


class TypedAvroFormat:
    """Implements `RecordFormat` with the JSON payload as a record of its event type's schema."""

    name = "avro-typed"
    publishes_null = False

    def __init__(self, schemas: Mapping[str, AvroSchema], schema_id: SchemaId) -> None:
        self._schemas = schemas
        self._schema_id = schema_id

    def rewrite(self, row: JournalRow, record: OutboundRecord) -> OutboundRecord:
        schema = self._schemas.get(row.event_type or DEFAULT_EVENT_TYPE)
        if schema is None:
            raise UnencodableError(
                f"records.schemas has no schema for its type {shortened(repr(row.event_type))}"
                if row.event_type
                else "it has no type to select a schema by; see columns.event_type_path"
            )
        try:
            datum = schema.from_json(parse_json(row.payload or b""))
        except MismatchError as e:
            raise UnencodableError(f"${e.path} {e} ({schema.name})") from None
        except ValueError as e:
            raise UnencodableError(f"its payload is not valid JSON: {e}") from None
        return framed(record, schema, schema.write(datum), self._schema_id)


def decode_typed(value: bytes, schema: AvroSchema) -> Payload:
    """Return a typed record as JSON. Raises ValueError if it is malformed."""
    return Payload(write_json(schema.read(datum_of(value))), "application/json")
