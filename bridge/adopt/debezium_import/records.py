"""Translate the options of the outbox router."""

import re
from typing import Any, Final

from bridge.adopt.debezium_import.columns import TypeResolver
from bridge.adopt.debezium_import.connector import Connector
from bridge.adopt.debezium_import.converters import Converters
from bridge.adopt.debezium_import.database import EventSource
from bridge.adopt.debezium_import.transforms import Transforms
from bridge.errors import ConfigError
from bridge.layouts.references import MESSAGE, written
from bridge.records.formats.debezium_columns import (
    COLUMN_TYPES,
    KEY_TYPES,
    NOT_NULL,
    PAYLOAD_TYPES,
)
from bridge.records.formats.transforms import DEBEZIUM_TRACE_COLUMN

__all__ = ["RouterTranslation"]

_WITH_SCHEMAS: Final = ("json-schemas", "avro", "apicurio-avro")
_BINARY: Final = ("bytea", "binary(16)")
_TIMES: Final = ("timestamp", "timestamp(3)")
_TYPE_OPTIONS: Final = {
    "time.precision.mode": (_TIMES, ("adaptive", "adaptive_time_microseconds")),
    "binary.handling.mode": (_BINARY, ("bytes",)),
    "bigint.unsigned.handling.mode": (("bigint",), ("long",)),
}
"""Option → the types that it changes, and the values with which it does not."""


class RouterTranslation:
    """The sections that describe an outbox router's records.

    Attributes:
        columns, records: the sections of those names.
    """

    def __init__(
        self,
        connector: Connector,
        transforms: Transforms,
        outbox: EventSource,
        types: TypeResolver,
        converters: Converters,
    ) -> None:
        self._connector, self._router, self._outbox = connector, transforms.router, outbox
        self._types, self._converters, self._decoder = types, converters, transforms.decoder
        self._is_version_1 = (
            connector.first("topic.prefix", "database.server.name") != "topic.prefix"
        )
        former_key = self._option("table.field.event.payload.id") if self._is_version_1 else ""
        self._key = self._column("table.field.event.key", former_key or "aggregateid")
        self._tag = self._column("route.by.field", "aggregatetype")
        self._payload = self._column("table.field.event.payload", "payload")
        self._id = self._column("table.field.event.id", "id")
        self._type = self._option("table.field.event.type", "type")
        self._time = self._column("table.field.event.timestamp", "")
        self._trace = self._trace_column(transforms.tracer)
        self._placed = self._placements()
        self._used: dict[str, str] = {}
        settings = self._payload_options() | self._placed_columns()
        settings = self._key_settings() | self._value_settings(settings) | settings
        settings |= self._header_settings()
        self._check_types()
        self._check_options(settings)
        self.columns = self._columns(settings)
        timestamp = "event" if self._time else "publish"
        self.records = {"format": "debezium", "timestamp": timestamp, "debezium": settings}
        types.report({self._id, self._key, self._payload, *self._others})

    @property
    def _others(self) -> list[str]:
        return list(dict.fromkeys(column for _, column, _ in self._placed))

    def _in(self, placement: str) -> list[str]:
        return [column for where, column, _ in self._placed if where == placement]

    def _option(self, name: str, default: str = "") -> str:
        return self._connector.get(self._router + name, default)

    def _column(self, option: str, default: str) -> str:
        name = self._option(option, default)
        if name and self._types.lacks(name):
            what = f"{self._outbox} has no column {name}, so the connector fails too"
            self._connector.reject(self._router + option, what)
        return name

    def _trace_column(self, tracer: str | None) -> str | None:
        """Return the column of the span context, if the connector's options ask for tracing."""
        connector, option = self._connector, "tracing.span.context.field"
        is_traced = tracer or connector.unread(f"{self._router}tracing.*")
        name = self._option(option, DEBEZIUM_TRACE_COLUMN)
        name = connector.get(tracer + option, name) if tracer else name
        if is_traced and not (self._types.knows(name) or self._types.lacks(name)):
            connector.assumptions.append(f"Column {name} exists; else drop columns.trace_context.")
            return name
        if not is_traced and self._types.knows(name):  # the router may read it without any option
            connector.assumptions.append(
                f"The records have no traceparent; else set columns.trace_context to {name}."
            )
        return name if is_traced and self._types.knows(name) else None

    def _type_of(self, column: str, usual: str, allowed: tuple[str, ...]) -> str:
        if self._outbox.message_prefix:  # no member of a message is required
            usual = usual.removesuffix(NOT_NULL).replace("uuid", "text")
        found = self._types.of(column, usual, allowed)
        self._used[column] = found.removesuffix(NOT_NULL)
        return found

    def _placements(self) -> list[tuple[str, str, list[str]]]:
        """Return the placement, the column and any alias of each additional field."""
        option = f"{self._router}table.fields.additional.placement"
        skips_missing = self._option("table.field.additional.missing").lower() == "ignore"
        found = []
        for item in self._connector.listed(option):
            column, *rest = (part.strip() for part in item.split(":"))
            placement = rest[0].lower() if len(rest) in (1, 2) else None
            if placement not in ("header", "envelope", "partition"):
                what = f"connector: {self._connector.named(option)} is invalid"
                raise ConfigError(what, "list COLUMN:PLACEMENT[:ALIAS] items")
            if placement == "partition":
                self._connector.reject(option, "placement partition: the key selects the partition")
            elif not self._types.lacks(column):
                found.append((placement, column, rest[1:]))
            elif not skips_missing or placement == "envelope":
                self._connector.reject(option, f"{self._outbox} has no column {column}")
        return found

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
        keep_nulls, keep_arrays = expand and nulls != "ignore", expand and arrays != "ignore"
        if self._outbox.message_prefix:
            # The decoder expands a payload that is an object, before the router sees it.
            decoded_nulls = connector.flag(f"{self._decoder}fields.null.include")
            is_same = expand and (keep_nulls, keep_arrays) == (decoded_nulls, False)
            if not (is_same or self._types.knows(self._payload)):
                self._types.reject(
                    self._payload,
                    "a message's payload may be a string or an object: "
                    f"pass --column {self._payload}=text, or {self._payload}=json",
                )
            elif not is_same and self._types.of(self._payload, "", PAYLOAD_TYPES) == "json":
                expand, keep_nulls, keep_arrays = True, decoded_nulls, False
        flags = {
            "expand_json": expand,
            "keep_nulls": keep_nulls,
            "keep_empty_arrays": keep_arrays,
            "tombstones": connector.flag(f"{router}route.tombstone.on.empty.payload"),
        }
        return {key: True for key, enabled in flags.items() if enabled}

    def _placed_columns(self) -> dict[str, Any]:
        settings: dict[str, Any] = {} if self._id == "id" else {"id_column": self._id}
        for placement, column, alias in self._placed:
            key = "headers" if placement == "header" else "envelope"
            settings.setdefault(key, []).append(":".join([column, *alias]))
        # The types in the table that Debezium's documentation proposes.
        usual = dict.fromkeys((self._key, self._tag, self._type), "text not null")
        usual[self._id] = "uuid not null"
        typed = self._others + ([self._id] if self._types.knows(self._id) else [])
        types = {name: self._type_of(name, usual.get(name, "text"), COLUMN_TYPES) for name in typed}
        return settings | ({"column_types": types} if types else {})

    def _key_settings(self) -> dict[str, Any]:
        key_type = None
        if self._types.knows(self._key):
            key_type = self._type_of(self._key, "text not null", KEY_TYPES)
        converter = self._converters.of("key", binary=self._used.get(self._key) in _BINARY)
        if converter == "string":
            return {"key_converter": converter}
        self._check_schemas("key", converter, [self._key])
        key_type = key_type or self._type_of(self._key, "text not null", KEY_TYPES)
        return {"key_converter": converter, "key_type": key_type}

    def _value_settings(self, router: dict[str, Any]) -> dict[str, Any]:
        expand, envelope = "expand_json" in router, "envelope" in router
        usual = "bytea" if self._converters.takes_bytes() and not expand else "json"
        usual = "text" if self._outbox.message_prefix else usual
        known = self._types.knows(self._payload)
        declared = self._type_of(self._payload, usual, PAYLOAD_TYPES) if known else usual
        binary = declared.startswith("bytea")
        structured = envelope or (expand and not binary)
        converter = self._converters.of(
            "value", binary=binary and not envelope, structured=structured
        )
        settings = {"value_converter": converter}
        if known or converter != "string":
            settings["payload_type"] = self._type_of(self._payload, usual, PAYLOAD_TYPES)
        plain = [] if expand and not binary else [self._payload]
        self._check_schemas("value", converter, plain + self._in("envelope"))
        if converter in _WITH_SCHEMAS and structured and self._outbox.message_prefix:
            what = "bridge names the schemas of a message's structures differently"
            self._connector.reject("value.converter", what)
        if converter in _WITH_SCHEMAS and envelope:
            settings["schema_name"] = self._schema_name()
        return settings

    def _header_settings(self) -> dict[str, Any]:
        columns = [self._id, *self._in("header")]
        binary = any(self._used.get(column) in _BINARY for column in columns)
        converter = self._converters.of("header", binary=binary)
        self._check_schemas("header", converter, columns)
        if converter == "string":
            return {}
        # JSON shows the id's type.
        placed = self._placed_columns().get("column_types", {})
        id_type = {self._id: self._type_of(self._id, "uuid not null", COLUMN_TYPES)}
        return {"header_converter": converter, "column_types": placed | id_type}

    def _schema_name(self) -> str:
        connector, option = self._connector, "schema.name.adjustment.mode"
        prefix = connector.get(connector.first("topic.prefix", "database.server.name"))
        name = f"{prefix}.{self._outbox}"
        mode = connector.get(option, "avro" if self._is_version_1 else "none").lower()
        if "*" in name:
            what = "the envelope's schema is named after each table; bridge has one schema_name"
            connector.reject(connector.first("table.include.list", "table.whitelist"), what)
        elif mode == "avro":
            name = ".".join(re.sub(r"[^A-Za-z0-9_]|^(?=\d)", "_", part) for part in name.split("."))
        elif mode != "none" and re.search(r"[^A-Za-z0-9.]|\b\d", name):
            connector.reject(option, "set records.debezium.schema_name to the adjusted name")
        return name

    def _check_schemas(self, part: str, converter: str, columns: list[str]) -> None:
        """Reject what changes the schemas of columns, if a converter is known to publish them."""
        if converter in _WITH_SCHEMAS and part not in self._converters.assumed:
            for column in columns:
                self._types.check_schema(column)
            for option in self._connector.unread("*.propagate.source.type") if columns else ():
                self._connector.reject(option, "bridge's schemas have no parameters")

    def _check_types(self) -> None:
        """Reject options that change the types of the columns that are published."""
        connector = self._connector
        if self._time and self._types.knows(self._time):
            found = self._types.of(self._time, "", COLUMN_TYPES).removesuffix(NOT_NULL)
            if found not in _TIMES:
                what = "the router fails on a timestamp that is not a timestamp without time zone"
                self._types.reject(self._time, what)
        roles = (self._id, self._key, self._tag, self._type)
        unknown = [name for name in self._others if name not in roles]
        for option, (kinds, usual) in _TYPE_OPTIONS.items():
            columns = [name for name, kind in self._used.items() if kind in kinds]
            suspects = [*unknown, self._payload] if kinds is _BINARY else unknown
            if columns:
                connector.reject_unless(option, usual, f"for {columns[0]}, bridge has {usual[0]}")
            elif suspects := [name for name in suspects if not self._types.knows(name)]:
                what = f"it may change {', '.join(suspects)}; pass --database-url or --column"
                connector.reject_unless(option, usual, what)

    def _check_options(self, settings: dict[str, Any]) -> None:
        connector, router = self._connector, self._router
        if "envelope" in settings:
            version = f"{router}table.field.event.schema.version"
            connector.reject_unless(version, (), "the envelope's schema has no version")
        if "expand_json" in settings:
            names = f"{router}field.name.adjustment.mode"
            connector.reject_unless(names, ("none",), "bridge keeps the names of members")
        connector.ignore(f"{router}*")  # the router has no further option that changes records

    def _columns(self, settings: dict[str, Any]) -> dict[str, Any]:
        def source(name: str) -> str:
            return written(MESSAGE, [name]) if self._outbox.message_prefix else name

        if not self._types.knows(self._type) and not self._types.lacks(self._type):
            self._connector.assumptions.append(
                f"There is a column {self._type}, for ce_type; else set columns.event_type: false."
            )
        columns: dict[str, Any] = {
            "persistence_id": source(self._key),
            "tags_column": source(self._tag),
            "event_type": not self._types.lacks(self._type) and source(self._type),
            "payload": source(self._payload),
            "event_id": source(self._id),
            "headers": list(map(source, dict.fromkeys([self._id, *self._others]))),
        }
        if settings.get("payload_type", "").startswith("bytea"):
            columns["payload_format"] = "bytes"
        if self._trace:
            columns["trace_context"] = source(self._trace)
        return columns | ({"timestamp": source(self._time)} if self._time else {})
