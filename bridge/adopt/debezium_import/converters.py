"""Translate a connector's converters, or find those that its worker supplies."""

import re
from collections.abc import Callable, Sequence
from typing import Any, Final

from bridge.adopt.debezium_import.connector import Connector
from bridge.adopt.debezium_import.samples import converters_of
from bridge.errors import ConfigError
from bridge.kafka.consume.ranges import LogRecord

__all__ = ["Converters"]

_BINARY: Final = ("BinaryDataConverter", "ByteArrayConverter", "ByteBufferConverter")
_DELEGATE: Final = "delegate.converter.type"
_NO_BYTES: Final = "StringConverter writes the name of a Java object in place of bytes"
_OTHER_SCHEMA: Final = "bridge derives each record's schema, as the converter does by default"
_OTHER_SUBJECT: Final = "bridge uses the subjects TOPIC-key and TOPIC-value"
_CONFLUENT: Final = {
    "use.latest.version": (("false",), _OTHER_SCHEMA),
    "use.latest.with.metadata": ((), _OTHER_SCHEMA),
    "use.schema.id": (("-1",), _OTHER_SCHEMA),
    "normalize.schemas": (("false",), "bridge does not have the registry normalize schemas"),
    "connect.meta.data": (("true",), "bridge's schemas have the connect.* attributes"),
    "scrub.invalid.names": (("false",), "bridge parks an event with a name that Avro forbids"),
    "basic.auth.credentials.source": (("url", "user_info"), "give the login in schema_registry"),
}
"""Option → the values with which bridge's records are the same, and the difference otherwise."""

_APICURIO: Final = {
    "artifact-resolver-strategy": (("topicidstrategy",), _OTHER_SUBJECT),
    "artifact.group-id": (("default",), "Confluent's API reaches only the default group"),
    "artifact.artifact-id": ((), _OTHER_SUBJECT),
}
_HARMLESS: Final = (
    "schemas.enable",
    "schemas.cache.*",
    "enhanced.avro.schema.support",
    "*.compatibility.strict",
    "max.schemas.per.subject",
    "*.subject.name.strategy",
    "apicurio.registry.auto-register.if-exists",
    "apicurio.registry.check-period-ms",
    "apicurio.registry.find-latest",
    "apicurio.registry.retry-*",
)


class Converters:
    """Names converters as ``records.debezium`` does.

    Args:
        records: returns recent records of the connector, if any can be read.

    Attributes:
        schema_registry: the section of that name.
        assumed: the parts whose converter is neither named nor recognised.
    """

    def __init__(self, connector: Connector, records: Callable[[], Sequence[LogRecord]]) -> None:
        self._connector, self._records = connector, records
        self.schema_registry: dict[str, Any] = {}
        self.assumed: set[str] = set()

    def takes_bytes(self) -> bool:
        """Return whether the value's converter is meant for a payload of bytes."""
        return self._connector.get("value.converter").endswith(_BINARY)

    def of(self, part: str, *, binary: bool = False, structured: bool = False) -> str:
        """Return the converter of the ``key``, ``value`` or ``header``.

        Args:
            binary, structured: the router passes bytes, or structs, to it.
        """
        option = f"{part}.converter"
        if self._connector.has(option):
            found = self._named(option, part, binary)
        else:
            found = self._of_worker(part, binary, structured)
        # A converter ignores unknown settings, and Kafka Connect all of one that is not named.
        self._connector.ignore(f"{option}.*")
        return found

    def _named(self, option: str, part: str, binary: bool) -> str:
        connector = self._connector
        package, _, name = connector.get(option).rpartition(".")
        if name == "StringConverter" or (part, name) == ("header", "SimpleHeaderConverter"):
            encoding = f"{option}.converter.encoding"
            connector.reject_unless(encoding, ("utf8", "utf-8"), "bridge writes UTF-8")
            if binary and name == "StringConverter":
                connector.reject(option, _NO_BYTES)
            return "string"
        if name == "JsonConverter":
            schemas = connector.flag(f"{option}.schemas.enable", default=True)
            return "json-schemas" if schemas else "json"
        if name == "AvroConverter" and part != "header":
            if package.startswith("io.apicurio."):
                return self._apicurio(option)
            if package in ("", "io.confluent.connect.avro"):
                return self._confluent(option, part)
        if name in _BINARY and binary and part == "value":
            return "bytes"
        if name in _BINARY and not binary and connector.has(f"{option}.{_DELEGATE}"):
            return self._named(f"{option}.{_DELEGATE}", part, binary)
        if name in _BINARY:
            connector.reject(option, f"it needs a payload of bytes, or a {_DELEGATE}")
        else:
            connector.reject(option, "bridge has no such converter, and would write strings")
        return "string"

    def _of_worker(self, part: str, binary: bool, structured: bool) -> str:
        connector, key = self._connector, f"records.debezium.{part}_converter"
        seen = converters_of(self._records(), part, structured=structured)
        if binary and part == "value":  # the bytes themselves may look like Avro
            seen = {found if found.startswith("json") else "bytes" for found in seen}
        if len(seen) != 1:
            self.assumed.add(part)
            usual = "SimpleHeaderConverter" if part == "header" else "JsonConverter with schemas"
            mixed = f" The topics' records disagree: {', '.join(sorted(seen))}." if seen else ""
            connector.assumptions.append(
                f"The worker's {part}.converter is {usual} ({key}).{mixed}"
            )
            return "string" if part == "header" else "json-schemas"
        [found] = seen
        connector.findings.append(f"The topics' records show that {key} is {found}.")
        if binary and (part, found) == ("key", "string"):
            connector.reject("key.converter", _NO_BYTES)
        if found == "avro" and not self.schema_registry:
            url = connector.variable("the worker's schema.registry.url", "SCHEMA_REGISTRY_URL")
            self.schema_registry = {"url": url}
            connector.assumptions.append("The worker's AvroConverter is Confluent's.")
        return found

    def _confluent(self, option: str, part: str) -> str:
        connector, prefix = self._connector, f"{option}."
        strategy = {f"{part}.subject.name.strategy": (("topicnamestrategy",), _OTHER_SUBJECT)}
        for name, (usual, difference) in (_CONFLUENT | strategy).items():
            connector.reject_unless(prefix + name, usual, difference)
        registers = connector.flag(f"{prefix}auto.register.schemas", default=True)
        self._registry(option, f"{prefix}schema.registry.url", registers=registers)
        return "avro"

    def _apicurio(self, option: str) -> str:
        connector, prefix = self._connector, f"{option}.apicurio.registry."
        for name, (usual, difference) in _APICURIO.items():
            connector.reject_unless(prefix + name, usual, difference)
        # The defaults of version 3 are Confluent's mode, and those of version 2 are not.
        is_v3 = connector.raw(f"{prefix}url").rstrip("/").endswith("/v3")
        handler = connector.get(f"{prefix}id-handler", "4Byte" if is_v3 else "")
        if not (connector.flag(f"{prefix}as-confluent") or "4Byte" in handler):
            connector.reject(f"{prefix}as-confluent", "schema ids have 8 bytes; bridge writes 4")
        if connector.flag(f"{prefix}headers.enabled", default=not is_v3):
            what = "schema ids are in headers; bridge writes them into the key and the value"
            connector.reject(f"{prefix}headers.enabled", what)
        if connector.get(f"{prefix}use-id", "contentId" if is_v3 else "") != "contentId":
            connector.reject(
                f"{prefix}use-id", "records have global ids; bridge writes content ids"
            )
        if not (registers := connector.flag(f"{prefix}auto-register")):
            connector.reject_unless(f"{prefix}find-latest", ("false",), _OTHER_SCHEMA)
        self._registry(option, f"{prefix}url", registers=registers)
        return "apicurio-avro"

    def _registry(self, option: str, url_option: str, *, registers: bool) -> None:
        """Fill in `schema_registry`, and reject the converter's remaining options."""
        connector = self._connector
        if not connector.has(url_option):
            raise ConfigError(
                f"connector: {connector.named(url_option)} is missing",
                "add the registry's URL in a copy of the file: the converter needs it too",
            )
        logins = 0
        if connector.from_provider(url_option):
            url = connector.variable(url_option, "SCHEMA_REGISTRY_URL")
            if "apicurio" in url_option:
                connector.todo.append("End SCHEMA_REGISTRY_URL with /apis/ccompat/v7.")
        else:
            url, logins = re.subn(r"(?<=://)[^,]*@", "", connector.get(url_option))
            url = re.sub(r"/registry/v\d/?$", "/ccompat/v7", url)
        section = self.schema_registry
        if section.setdefault("url", url) != url:
            connector.reject(url_option, "bridge uses one registry for keys and values")
        login = ("*basic.auth.user.info", "*.auth.username", "*.auth.password")
        if connector.ignore(*(f"{option}.{glob}" for glob in login)) or logins:
            section["username"] = connector.variable("the registry's user", "SCHEMA_REGISTRY_USER")
            section["password"] = connector.variable("its password", "SCHEMA_REGISTRY_PASSWORD")
        if not registers:
            section["auto_register"] = False
        if connector.ignore(f"{option}.*.ssl.*", f"{option}.*.tls.*"):
            connector.todo.append(
                "For TLS, set ca_file, cert_file and key_file in schema_registry."
            )
        connector.ignore(*(f"{option}.{glob}" for glob in _HARMLESS))
        for name in connector.unread(f"{option}.*auth.*"):
            connector.reject(name, "bridge logs in to a registry with a password or a certificate")
        for name in connector.unread(f"{option}.*"):
            connector.reject(name, "bridge does not know this option, which may change the schemas")
