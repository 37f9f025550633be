"""Rename the options of Debezium Server to those of a connector on Kafka Connect."""

import re
from collections.abc import Mapping
from typing import Final

from bridge.errors import ConfigError

__all__ = ["SERVER_CLASS_OPTION", "server_options"]

SERVER_CLASS_OPTION: Final = "debezium.source.connector.class"

_PARTS: Final = ("key", "value", "header")
_CONVERTERS: Final = {
    "json": "JsonConverter",
    "jsonbytearray": "JsonConverter",
    "simplestring": "StringConverter",
    "binary": "BinaryDataConverter",
    "avro": "io.confluent.connect.avro.AvroConverter",
}
_WITH_APICURIO: Final = {
    "json": "ExtJsonConverter",
    "jsonbytearray": "ExtJsonConverter",
    "avro": "io.apicurio.registry.utils.converter.AvroConverter",
}
_PREFIXES: Final = (
    ("debezium.source.", ""),
    ("debezium.transforms", "transforms"),
    ("debezium.predicates", "predicates"),
    ("debezium.sink.kafka.producer.", "producer.override."),
    *(("debezium.format.", f"{part}.converter.") for part in _PARTS),
    *((f"debezium.format.{part}.", f"{part}.converter.") for part in _PARTS),
)
"""Later ones override earlier ones. The server passes no other option to the connector."""

_NOT_SHARED: Final = re.compile(r"(key|value|header)(\.|$)")
_ESCAPED_REFERENCE: Final = re.compile(r"[$\\]\$\{")


def server_options(written: Mapping[str, str]) -> tuple[dict[str, str], dict[str, str]]:
    """Return the connector's options, and the name that each has in the file."""
    active = {k.removeprefix("%prod."): v for k, v in written.items() if k.startswith("%prod.")}
    written = {**written, **active}
    if written.get("debezium.sink.type") != "kafka":
        raise ConfigError(
            "connector: debezium.sink.type is not kafka", "bridge publishes only to Kafka"
        )
    names = {
        new + name.removeprefix(old): name
        for old, new in _PREFIXES
        for name in written
        if name.startswith(old)
        and not (old == "debezium.format." and _NOT_SHARED.match(name.removeprefix(old)))
    }
    # The Kafka sink sends records without their timestamps, and creates no topics.
    options = {
        option: _ESCAPED_REFERENCE.sub("${", written[name])
        for option, name in names.items()
        if not option.endswith(".table.field.event.timestamp")
        and not option.startswith("topic.creation.")
    }
    for part in _PARTS:
        option = f"{part}.converter"
        names[option] = f"debezium.format.{part}"
        chosen = written.get(names[option], "json").lower()
        is_apicurio = part != "header" and f"{option}.apicurio.registry.url" in options
        known = _CONVERTERS | (_WITH_APICURIO if is_apicurio else {})
        options[option] = options.pop(f"{option}.class", "") or known.get(chosen, chosen)
    return {"name": options.get("topic.prefix", "")} | options, names
