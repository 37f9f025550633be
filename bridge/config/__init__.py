"""Configuration: one YAML file with environment overrides, validated before use."""

from bridge.config.load import load_config
from bridge.config.models import Config, Journal, Kafka, Relay, Service, Topics
from bridge.config.records import Records
from bridge.config.show import ShownValue, as_text, shown_values

__all__ = [
    "Config",
    "Journal",
    "Kafka",
    "Records",
    "Relay",
    "Service",
    "ShownValue",
    "Topics",
    "as_text",
    "load_config",
    "shown_values",
]
