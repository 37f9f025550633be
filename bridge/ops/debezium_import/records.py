"""Translate the options of the outbox router and of the converters."""

import re
from collections.abc import Mapping
from typing import Any, Final

from bridge.errors import ConfigError
from bridge.ops.debezium_import.connector import Connector
from bridge.ops.debezium_import.database import OutboxTable

__all__ = ["RouterTranslation", "router_prefix"]

_ROUTER: Final = "io.debezium.transforms.outbox.EventRouter"
_BINARY_CONVERTERS: Final = ("BinaryDataConverter", "ByteArrayConverter", "ByteBufferConverter")


def router_prefix(connector: Connector) -> str:
    """Return the prefix of the outbox router's options, such as ``transforms.outbox.``."""
    prefixes = [f"transforms.{name}." for name in connector.listed("transforms")]
    routers = [prefix for prefix in prefixes if connector.get(f"{prefix}type") == _ROUTER]
    if len(routers) != 1:
        raise ConfigError(
            f"connector: transforms has {len(routers)} outbox event routers",
            f"import a connector with one transform of type {_ROUTER}",
        )
    for other in prefixes:
        if other not in routers:
            connector.reject(f"{other}type", "records are published without this transform")
    return routers[0]


class RouterTranslation:
    """The sections that describe an outbox router's records.

    Args:
        router: the prefix of the router's options.
        types: column → SQL type, as far as the user has given them.

    Attributes:
        columns, records, schema_registry: the sections of those names.
    """

    def __init__(
        self, connector: Connector, router: str, table: OutboxTable, types: Mapping[str, str]
    ) -> None:
        self._connector, self._router, self._types = connector, router, types
        self._assumed: dict[str, str] = {}
        self._id = self._option("table.field.event.id", "id")
        self.schema_registry: dict[str, Any] = {}
        self._placed: dict[str, None] = {}
        self.columns: dict[str, Any] = {
            "persistence_id": self._option("table.field.event.key", "aggregateid"),
            "tags_column": self._option("route.by.field", "aggregatetype"),
            "event_type": self._option("table.field.event.type", "type"),
            "payload": self._option("table.field.event.payload", "payload"),
            "event_id": self._id,
        }
        settings = self._converters() | self._payload_options() | self._placements()
        if "envelope" in settings and settings["value_converter"].endswith(("schemas", "avro")):
            prefix = connector.get("topic.prefix")
            settings["schema_name"] = f"{prefix}.{table.namespace}.{table.table}"
        self.columns["headers"] = list({self._id: None} | self._placed)
        if timestamp := self._option("table.field.event.timestamp"):
            self.columns["timestamp"] = timestamp
        self.records = {
            "format": "debezium",
            "timestamp": "event" if timestamp else "publish",
            "debezium": settings,
        }
        self._report_types()

    def _option(self, name: str, default: str = "") -> str:
        return self._connector.get(self._router + name, default)

    def _type(self, column: str, usual: str) -> str:
        return self._types.get(column) or self._assumed.setdefault(column, usual)

    def _converters(self) -> dict[str, Any]:
        key, value = self._converter("key.converter"), self._converter("value.converter")
        settings = {"key_converter": key, "value_converter": value}
        if key != "string":
            settings["key_type"] = self._type(self.columns["persistence_id"], "text not null")
        payload = self.columns["payload"]
        if value != "string" or payload in self._types:
            settings["payload_type"] = self._type(payload, "bytea" if value == "bytes" else "json")
            if settings["payload_type"].startswith("bytea"):
                self.columns["payload_format"] = "bytes"
        headers = self._connector.get("header.converter", "SimpleHeaderConverter")
        if not headers.endswith(("SimpleHeaderConverter", "StringConverter")):
            self._connector.reject("header.converter", "headers are plain strings")
        return settings

    def _converter(self, option: str) -> str:
        key = f"records.debezium.{option.replace('.', '_')}"
        name = self._connector.get(option).rpartition(".")[2]
        if name == "StringConverter":
            return "string"
        if name == "JsonConverter":
            schemas = self._connector.flag(f"{option}.schemas.enable", default=True)
            return "json-schemas" if schemas else "json"
        if name == "AvroConverter":
            return self._avro(option)
        if name in _BINARY_CONVERTERS and option == "value.converter":
            return "bytes"
        if name:
            self._connector.reject(option, f"consumers get other bytes: {key} is string")
            return "string"
        # Kafka Connect ignores a connector's converter settings unless it names the converter too.
        if self._connector.has(ignored := f"{option}.schemas.enable"):
            self._connector.reject(ignored, f"Kafka Connect ignores it without {option}")
        self._connector.assumptions.append(
            f"The worker's {option} is JsonConverter with schemas ({key})."
        )
        return "json-schemas"

    def _avro(self, option: str) -> str:
        if self._connector.get(option).startswith("io.apicurio."):
            url = self._connector.get(f"{option}.apicurio.registry.url")
            self.schema_registry = {"url": re.sub(r"/registry/v\d/?$", "/ccompat/v7", url)}
            return "apicurio-avro"
        self.schema_registry = {"url": self._connector.get(f"{option}.schema.registry.url")}
        return "avro"

    def _payload_options(self) -> dict[str, Any]:
        connector, router = self._connector, self._router
        expand = connector.flag(f"{router}table.expand.json.payload")
        nulls, arrays = (
            connector.choice(f"{router}table.json.payload.{name}", ("ignore", kept), "ignore")
            for name, kept in (
                ("null.behavior", "optional_bytes"),
                ("empty.array.behavior", "optional_string"),
            )
        )
        flags = {
            "expand_json": expand,
            "keep_nulls": expand and nulls != "ignore",
            "keep_empty_arrays": expand and arrays != "ignore",
            "tombstones": connector.flag(f"{router}route.tombstone.on.empty.payload"),
        }
        return {key: True for key, enabled in flags.items() if enabled}

    def _placements(self) -> dict[str, Any]:
        option = f"{self._router}table.fields.additional.placement"
        settings: dict[str, Any] = {} if self._id == "id" else {"id_column": self._id}
        for item in self._connector.listed(option):
            column, *rest = (part.strip() for part in item.split(":"))
            placement = rest[0].lower() if len(rest) in (1, 2) else None
            if placement == "partition":
                self._connector.reject(option, "placement partition: the key selects the partition")
            elif placement in ("header", "envelope"):
                key = "headers" if placement == "header" else "envelope"
                settings.setdefault(key, []).append(":".join([column, *rest[1:]]))
                self._placed[column] = None
            else:
                raise ConfigError(
                    f"connector: {option} is invalid", "list COLUMN:PLACEMENT[:ALIAS] items"
                )
        if self._placed:
            # The types in the table that Debezium's documentation proposes.
            roles = ("persistence_id", "tags_column", "event_type")
            usual = {self.columns[role]: "text not null" for role in roles}
            usual[self._id] = "uuid not null"
            settings["column_types"] = {
                column: self._type(column, usual.get(column, "text")) for column in self._placed
            }
        return settings

    def _report_types(self) -> None:
        used = {self._id, self.columns["persistence_id"], self.columns["payload"], *self._placed}
        if unused := sorted(self._types.keys() - used):
            raise ConfigError(
                f"--column names {', '.join(unused)}, which the router does not publish",
                f"choose from {', '.join(sorted(used))}",
            )
        self._connector.assumptions += [
            f"Column {column} is {assumed}; else pass --column '{column}=TYPE'."
            for column, assumed in self._assumed.items()
        ]
