"""Builds a journal's record format from the configuration."""

from bridge.config import Config
from bridge.envelope.formats.formatter import Formatter
from bridge.kafka.debezium_format import debezium_format

__all__ = ["formatter_of"]


def formatter_of(config: Config, journal: str, source: str) -> Formatter | None:
    """Return a journal's formatter; None if its records hold the stored events unchanged."""
    if config.records_of(journal).format == "debezium":
        return Formatter(source, debezium_format(config, journal))
    return None
