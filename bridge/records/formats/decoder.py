"""Take the payload out of a record of any format."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress

from bridge.records.formats.avro.envelope import decode_envelope
from bridge.records.formats.avro.framing import SCHEMA_HEADER, schema_id_of
from bridge.records.formats.avro.schema import AvroSchema
from bridge.records.formats.avro.typed import TypedAvroFormat, decode_typed
from bridge.records.formats.base import Payload
from bridge.records.formats.cloudevents import decode_cloudevent
from bridge.records.formats.debezium import DebeziumFormat, decode_debezium
from bridge.records.formats.shaped import decode_shaped
from bridge.records.headers import FORMAT_HEADER

__all__ = ["PayloadDecoder"]

SchemaRef = tuple[int, str]
"""A schema's id in the registry, and its fingerprint."""

FetchSchema = Callable[[int, str], AvroSchema]
"""Returns the schema with this id and fingerprint, blocking; or raises a `BridgeError`."""

_TYPED, _DEBEZIUM = (
    (FORMAT_HEADER, record_format.name.encode())
    for record_format in (TypedAvroFormat, DebeziumFormat)
)


class PayloadDecoder:
    """Decodes each record by its own header ``bridge_format``, so a topic may mix formats.

    Args:
        fetch: gets the schemas of Avro records, except the envelope's.
    """

    def __init__(self, fetch: FetchSchema | None = None) -> None:
        self._fetch = fetch
        self._schemas: dict[str, AvroSchema] = {}
        # A fingerprint does not show whether a logical type is in a field's type, or beside it.
        self._by_id: dict[SchemaRef, AvroSchema] = {}

    def unknown_schemas(
        self, records: Iterable[tuple[bytes | None, Sequence[tuple[str, bytes | None]]]]
    ) -> set[SchemaRef]:
        """Return the schemas to `load` before these (value, headers) can be decoded."""
        found = set()
        for value, headers in records:
            is_framed = value and not value[0]  # cheaper than a search of the headers
            if is_framed and (_TYPED in headers or _DEBEZIUM in headers):
                fingerprint = (dict(headers).get(SCHEMA_HEADER) or b"").decode(errors="replace")
                if fingerprint and (_TYPED in headers or fingerprint not in self._schemas):
                    with suppress(ValueError):  # `payload` reports it
                        found.add((schema_id_of(value or b""), fingerprint))
        return found - self._by_id.keys()

    def load(self, schemas: Iterable[SchemaRef]) -> None:
        """Fetch schemas; blocks, and raises the errors of `FetchSchema`."""
        for schema_id, fingerprint in schemas:
            if self._fetch is not None and (schema_id, fingerprint) not in self._by_id:
                schema = self._fetch(schema_id, fingerprint)
                self._by_id[schema_id, fingerprint] = self._schemas[fingerprint] = schema

    def payload(self, value: bytes | None, headers: Mapping[str, str]) -> Payload:
        """Return a record's payload. Raises ValueError, without quoting it, if it is malformed."""
        name = headers.get(FORMAT_HEADER, "raw")
        try:
            match name, value:
                case "debezium", _:
                    return decode_debezium(value, headers, self._schemas)
                case "raw", bytes(data):
                    return Payload(data, headers.get("content-type"))
                case "shaped", bytes(data):
                    return decode_shaped(data, headers)
                case "json", bytes(data):
                    return decode_cloudevent(data)
                case "avro", bytes(data):
                    return decode_envelope(data, headers[SCHEMA_HEADER])
                case "avro-typed", bytes(data):
                    return decode_typed(
                        data, self._by_id[schema_id_of(data), headers[SCHEMA_HEADER]]
                    )
        except (ValueError, KeyError, TypeError, RecursionError) as e:
            raise ValueError(f"its value is not in format {name}") from e
        if value is None:
            raise ValueError("it has no value")
        raise ValueError(f"this version of bridge does not know its format {name[:50]!r}")
