"""Builds the Debezium-compatible record format from the configuration."""

from bridge.config import Config
from bridge.envelope.formats.debezium import DebeziumFormat
from bridge.envelope.formats.debezium_columns import ColumnType
from bridge.envelope.formats.debezium_expansion import JsonExpander

__all__ = ["debezium_format"]


def debezium_format(config: Config, journal: str) -> DebeziumFormat:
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
    )
