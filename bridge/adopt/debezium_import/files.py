"""Find a connector's options in a JSON, YAML or properties file."""

import json
import re
from typing import Any, BinaryIO, Final

import javaproperties

from bridge.config.problems import dotted
from bridge.config.yaml_source import Source, parse_documents
from bridge.documents import VALUES_MAX, LimitError, parse_json, read_limited
from bridge.errors import ConfigError

__all__ = ["read_options"]

_HINT: Final = (
    "pass the response of GET /connectors/NAME, a KafkaConnector resource, or a .properties file"
)
_CLASS_OPTIONS: Final = ("connector.class", "debezium.source.connector.class")
_IS_PROPERTIES: Final = re.compile(
    r"(^|[\r\n])[ \t]*(debezium\.source\.)?connector\.class([ \t]*=|[ \t]+\w)"
)


def read_options(file: BinaryIO, name: str | None) -> dict[str, str]:
    """Return the options of the connector `name`, or else of the only one with an outbox router."""
    try:
        documents = _documents(_decoded(read_limited(file)))
    except LimitError as e:
        raise ConfigError(f"connector: the file {e}", _HINT) from None
    resources = [
        item for document in documents for item in _items(document) if isinstance(item, dict)
    ]
    every = (_options(resource, resources) for resource in resources)
    found = [options for options in every if options.keys() & _CLASS_OPTIONS]
    if not found:
        raise ConfigError("connector: the file has no connector.class", _HINT)
    routed = [
        document for document in found if any("EventRouter" in value for value in document.values())
    ]
    chosen = (
        [connector for connector in found if connector.get("name") == name]
        if name
        else routed or found[:1]
    )
    if len(chosen) != 1:
        names = ", ".join(ascii(connector.get("name", "")) for connector in routed or found)
        what = "connectors of that name" if name else "outbox connectors"
        raise ConfigError(
            f"connector: the file has {len(chosen)} {what}",
            f"choose one of {names} with --connector NAME",
        )
    return chosen[0]


def _decoded(data: bytes) -> str:
    """Decode a file of any of the three formats, whose text shows which one it is."""
    try:
        return data.decode(json.detect_encoding(data))
    except UnicodeDecodeError as e:
        what = f"connector: the file has an unreadable character at offset {e.start}"
        raise ConfigError(what, "save it as UTF-8") from None


def _documents(text: str) -> list[Any]:
    if text.lstrip().startswith(("{", "[")):
        try:
            return [parse_json(text)]
        except LimitError:
            raise
        except json.JSONDecodeError as e:
            where = f"line {e.lineno}, column {e.colno}"
            raise ConfigError(f"connector: the file is not JSON ({where})", _HINT) from None
        except ValueError:  # a number of thousands of digits
            raise ConfigError("connector: the file is not JSON", _HINT) from None
    return [_properties(text)] if _IS_PROPERTIES.search(text) else _yaml(text)


def _properties(text: str) -> dict[str, str]:
    try:
        pairs = javaproperties.loads(text, object_pairs_hook=list)
    except javaproperties.InvalidUEscapeError:  # its message quotes a value
        raise ConfigError(
            r"connector: the file has a \u that is not followed by four hexadecimal digits",
            r"write a backslash as \\",
        ) from None
    if 2 * len(pairs) > VALUES_MAX:
        raise LimitError(f"exceeds the limit of {VALUES_MAX:,} keys and values")
    return dict(pairs)


def _yaml(text: str) -> list[Any]:
    source = Source("file")
    documents = parse_documents(source, text)
    if source.problems:
        first = source.problems[0]
        where = f"{first.origin}, {dotted(first.path)}" if first.path else first.origin
        hint = "render the template first" if "{{" in text else _HINT
        raise ConfigError(f"connector: {where}: {first.what}", hint)
    return documents


def _items(document: Any) -> list[Any]:
    """Unpack an array, or the output of ``kubectl get``."""
    items = document.get("items") if isinstance(document, dict) else document
    return items if isinstance(items, list) else [document]


def _options(resource: dict[str, Any], resources: list[dict[str, Any]]) -> dict[str, str]:
    if resource.get("kind") == "KafkaConnector":
        options = _with_worker(resource, resources)
        options["name"] = _mapping(resource, "metadata").get("name")
        options["connector.class"] = _mapping(resource, "spec").get("class")
    else:
        options = {"name": resource.get("name")} | (_mapping(resource, "config") or resource)
    return {
        name: value.strip() if isinstance(value, str) else json.dumps(value)
        for name, value in options.items()
        if value is not None
    }


def _with_worker(connector: dict[str, Any], resources: list[dict[str, Any]]) -> dict[str, Any]:
    """Return a KafkaConnector's options, with the converters of its KafkaConnect resource."""
    options = dict(_mapping(connector, "spec", "config"))
    cluster = _mapping(connector, "metadata", "labels").get("strimzi.io/cluster")
    for resource in resources:
        if (
            resource.get("kind") == "KafkaConnect"
            and _mapping(resource, "metadata").get("name") == cluster
        ):
            shared = _mapping(resource, "spec", "config")
            for name in ("key.converter", "value.converter", "header.converter"):
                if name in shared and name not in options:
                    options = {k: v for k, v in options.items() if not k.startswith(name)}
                    options |= {k: v for k, v in shared.items() if k.startswith(name)}
    return options


def _mapping(value: Any, *path: str) -> dict[str, Any]:
    for key in path:
        value = _mapping(value).get(key)
    return value if isinstance(value, dict) else {}
