"""Builds a journal's record format, and the decoder of all formats, from the configuration."""

from contextlib import closing
from functools import partial

from bridge.config import Config
from bridge.config.shape import shape_of
from bridge.kafka.schema_registry.client import RegistryClient
from bridge.kafka.schema_registry.schema_ids import SchemaIds
from bridge.layouts import reference
from bridge.records.formats.actor_ts import unwrap
from bridge.records.formats.avro.envelope import AvroEnvelopeFormat
from bridge.records.formats.avro.folder import load_schemas
from bridge.records.formats.avro.schema import AvroSchema
from bridge.records.formats.avro.times import TimeRules
from bridge.records.formats.avro.typed import TypedAvroFormat
from bridge.records.formats.base import RawFormat, RecordFormat, RowTransform
from bridge.records.formats.cloudevents import CloudEventsFormat
from bridge.records.formats.debezium import DebeziumFormat
from bridge.records.formats.debezium_columns import ColumnType
from bridge.records.formats.debezium_expansion import JsonExpander
from bridge.records.formats.decoder import PayloadDecoder
from bridge.records.formats.formatter import Formatter
from bridge.records.formats.shaped import ShapedFormat
from bridge.records.formats.transforms import type_from_payload, with_trace_headers

__all__ = ["debezium_format", "formatter_of", "payload_decoder", "schema_ids_of"]


def schema_ids_of(
    config: Config, journal: str, may_park: int = 0, *, read_only: bool = False
) -> SchemaIds | None:
    """Return a new cache of a journal's schema ids; None unless its records are Avro.

    Args:
        read_only: register no schema, whatever the configuration allows.
    """
    records, registry = config.records_of(journal), config.schema_registry
    if not records.uses_registry:
        return None
    return SchemaIds(
        RegistryClient(registry),
        "topic" if records.format == "debezium" else registry.strategy_for(typed=records.is_typed),
        auto_register=registry.auto_register and not read_only,
        may_park=may_park,
    )


def formatter_of(
    config: Config, journal: str, source: str, schema_ids: SchemaIds | None = None
) -> Formatter | None:
    """Return a journal's formatter; None if its records hold the stored events unchanged.

    Args:
        schema_ids: the result of `schema_ids_of`.
    """
    records, columns = config.records_of(journal), config.journals[journal].columns
    transforms: list[RowTransform] = [unwrap] if records.unwrap else []
    if columns and columns.event_type_path:
        path = tuple(columns.event_type_path.split(".")[1:])
        transforms.append(partial(type_from_payload, path))
    if columns and (traced := columns.trace_context):
        column = reference(traced).header
        placed = records.debezium.placed_in_headers + records.debezium.placed_in_envelope
        keep = traced in (columns.headers or ()) or any(part.column == column for part in placed)
        transforms.append(partial(with_trace_headers, column, keep_column=keep))
    record_format: RecordFormat = RawFormat()
    if records.format == "debezium":
        record_format = debezium_format(config, journal, schema_ids)
    elif schema_ids and records.is_typed:
        record_format = TypedAvroFormat(
            load_schemas(records.schemas) if records.schemas else {},
            schema_ids.id_of,
            TimeRules(records.truncate_times, records.assume_utc),
            {kind: partial(schema_ids.latest, name) for kind, name in records.subjects.items()},
        )
    elif schema_ids:
        record_format = AvroEnvelopeFormat(source, schema_ids.id_of)
    elif records.format == "json":
        record_format = CloudEventsFormat(source)
    elif records.is_shaped:
        layout = config.journals[journal].effective_layout
        record_format = ShapedFormat(shape_of(records.value, records.headers, layout, source))
    elif not transforms:
        return None
    return Formatter(source, record_format, transforms)


def payload_decoder(config: Config) -> PayloadDecoder:
    """Return a decoder for the records of all journals."""

    def fetch(schema_id: int, fingerprint: str) -> AvroSchema:
        with closing(RegistryClient(config.schema_registry)) as client:
            return client.schema(schema_id, fingerprint)

    return PayloadDecoder(fetch)


def debezium_format(
    config: Config, journal: str, schema_ids: SchemaIds | None = None
) -> DebeziumFormat:
    """Return the format of a journal with `records.format: debezium`."""
    settings = config.records_of(journal).debezium
    root = config.journals[journal].effective_layout.payload
    expander = JsonExpander(root, settings.keep_nulls, settings.keep_empty_arrays)
    return DebeziumFormat(
        key_converter=settings.key_converter,
        key_type=ColumnType(settings.key_type),
        value_converter=settings.value_converter,
        payload_type=ColumnType(settings.payload_type),
        expander=expander if settings.expand_json else None,
        tombstones=settings.tombstones,
        headers=settings.placed_in_headers,
        envelope=settings.placed_in_envelope,
        schema_name=settings.schema_name,
        schema_id=schema_ids.id_of if schema_ids else None,
    )
