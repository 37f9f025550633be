"""Builds the Debezium-compatible record format from the configuration."""

from bridge.config import Config
from bridge.envelope.formats.debezium import DebeziumFormat

__all__ = ["debezium_format"]


def debezium_format(config: Config, journal: str) -> DebeziumFormat:  # noqa: ARG001
    """Return the format of a journal with `records.format: debezium`."""
    return DebeziumFormat()
