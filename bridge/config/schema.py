"""The JSON Schema of the configuration file, for editors and for the Helm chart.

Pydantic's schema describes the validated values. This module widens it to what the loader accepts:
variables, empty sections, a single name for a list. Rules over several keys are not expressed.
"""

from typing import Any, Final

from bridge.config.models import Config
from bridge.config.values import NAME_LENGTH_MAX, NAME_PATTERN
from bridge.config.variables import REFERENCE_PATTERN
from bridge.config.yaml_source import EXTENSION_PREFIX

__all__ = ["config_schema"]

Schema = dict[str, Any]

# The newest draft that every release of Helm 3 understands.
_DRAFT: Final = "http://json-schema.org/draft-07/schema#"
_VARIABLE: Final = {"type": "string", "pattern": REFERENCE_PATTERN}


def config_schema() -> Schema:
    """Return a self-contained draft-07 schema of one complete configuration file."""
    model = Config.model_json_schema()
    root = _widen(model, model["$defs"])
    keys = root["properties"]

    keys["app"]["pattern"] = f"^{NAME_PATTERN}$|{REFERENCE_PATTERN}"
    keys["journals"]["propertyNames"] = {
        "pattern": f"^{NAME_PATTERN}$",
        "maxLength": NAME_LENGTH_MAX,
    }
    kafka = keys["kafka"]["properties"]
    kafka["bootstrap_servers"] = {"type": ["string", "array"], "items": {"type": "string"}}
    for mapping in (kafka["properties"], keys["topics"]["properties"]["config"]):
        mapping["additionalProperties"] = {"type": ["string", "number", "boolean"]}

    journal = keys["journals"]["additionalProperties"]
    journal["required"] = ["layout"]  # the defaults of `table` and `source` are derived
    journal["properties"]["install"]["anyOf"][0]["enum"].append("none")
    for records in (keys["records"], journal["properties"]["records"]):
        for key in ("value", "headers"):  # a source alone stands for {from: SOURCE}
            records["properties"][key]["additionalProperties"]["type"] = ["object", "string"]
    for key in ("install", "on_inversion"):  # their defaults depend on the layout
        del journal["properties"][key]["default"]

    return {
        "$schema": _DRAFT,
        "title": "bridge configuration",
        **root,
        "patternProperties": {f"^{EXTENSION_PREFIX}": {}},
    }


def _widen(node: Schema, definitions: Schema) -> Schema:
    if "$ref" in node:
        referred = definitions[node["$ref"].rpartition("/")[2]]
        node = referred | {key: value for key, value in node.items() if key != "$ref"}
    if "anyOf" in node:
        widened = _union([_widen(member, definitions) for member in node["anyOf"]])
    elif "enum" in node or "const" in node:
        widened = {"anyOf": [{"enum": list(node.get("enum") or [node["const"]])}, _VARIABLE]}
    else:
        widened = _by_type(node, definitions)
    default = node.get("default")
    if isinstance(default, dict) or default == []:
        return _union([widened, {"type": "null"}])
    return widened | ({"default": default} if "default" in node else {})


def _by_type(node: Schema, definitions: Schema) -> Schema:
    """Use lists of types where possible: validators explain them better than `anyOf`."""
    match node["type"]:
        case "integer":
            bounds = {"minimum": ("minimum", "ge"), "maximum": ("maximum", "le")}
            return {"type": ["integer", "string"], "pattern": REFERENCE_PATTERN} | {
                bound: node[key] for bound, keys in bounds.items() for key in keys if key in node
            }
        case "array":
            return {"type": ["array", "string"], "items": _widen(node["items"], definitions)}
        case "object" if "properties" in node:
            keys = {key: _widen(below, definitions) for key, below in node["properties"].items()}
            section = {"type": "object", "additionalProperties": False, "properties": keys}
            return section | _picked(node, "required")
        case "object":
            values = _widen(node["additionalProperties"], definitions)
            mapping = {"type": "object", "additionalProperties": values}
            return mapping | _picked(node, "minProperties")
    return _picked(node, "type", "minLength")


def _union(members: list[Schema]) -> Schema:
    first, *others = members
    if others == [{"type": "null"}] and "type" in first:
        types = first["type"] if isinstance(first["type"], list) else [first["type"]]
        return first | {"type": [*types, "null"]}
    return {
        "anyOf": [
            alternative for member in members for alternative in member.get("anyOf", [member])
        ]
    }


def _picked(node: Schema, *keys: str) -> Schema:
    return {key: node[key] for key in keys if key in node}
