"""Move JSON values from the keys that a model writes to the keys that it reads.

pydantic writes a field under its serialization alias, looks for it under its validation alias, and
takes the default if the two differ. The keys are moved in the data rather than in the schema,
because a nested model is validated by its own class.

Only pydantic's core schema has the aliases of all nested types, such as those that a generator
gives a plain dataclass. A minor release may change it, so pyproject.toml bounds the version.
"""

import json
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any, NamedTuple

__all__ = ["AliasTranslator", "fields_of", "nodes_of"]

type _Schema = Mapping[str, Any]
"""A node of pydantic's core schema."""

type _Path = list[str | int]

_WITH_FIELDS = ("model-fields", "dataclass-args", "typed-dict")
_INNER = ("schema", "json_schema", "lax_schema", "arguments_schema")
_USER_VALUES = ("default", "metadata")


def nodes_of(schema: object) -> Iterator[_Schema]:
    """Yield all nodes of a core schema."""
    if isinstance(schema, list | tuple):
        for child in schema:
            yield from nodes_of(child)
    elif isinstance(schema, dict):
        is_node = isinstance(schema.get("type"), str)
        if is_node:
            yield schema
        for key, child in schema.items():
            if not (is_node and key in _USER_VALUES):
                yield from nodes_of(child)


def fields_of(schema: _Schema) -> Mapping[str, _Schema]:
    """Return the fields of a node by name; most nodes have none."""
    fields = schema["fields"] if schema["type"] in _WITH_FIELDS else {}
    return fields if isinstance(fields, dict) else {field["name"]: field for field in fields}


class _Field(NamedTuple):
    written: str
    read: list[_Path]
    schema: _Schema


class _Translated(NamedTuple):
    value: Any
    misfits: int
    """How many parts of the value the schema would not have written. It decides in a union."""


class AliasTranslator:
    """Translates payloads for one core schema.

    Attributes:
        is_needed: False if every field is read where it is written.
    """

    def __init__(self, schema: _Schema) -> None:
        nodes = list(nodes_of(schema))
        self._schema = schema
        self._definitions = {node["ref"]: node for node in nodes if "ref" in node}
        self.is_needed = any(
            node.get("serialization_alias") != node.get("validation_alias")
            or node.get("config", {}).get("validate_by_alias") is False
            for node in nodes
        )

    def translate(self, payload: bytes) -> bytes:
        """Return the payload with its keys moved. Anything but JSON is left to the validator."""
        with suppress(ValueError, RecursionError):
            return json.dumps(self._walk(self._schema, json.loads(payload), {}).value).encode()
        return payload

    def _walk(self, schema: _Schema, value: Any, config: _Schema) -> _Translated:
        kind, config = schema["type"], schema.get("config", config)
        if kind == "definition-ref":
            return self._walk(self._definitions[schema["schema_ref"]], value, config)
        if kind == "any" or (kind == "nullable" and value is None):
            return _Translated(value, 0)
        if kind == "literal":
            expected = [getattr(expected, "value", expected) for expected in schema["expected"]]
            return _Translated(value, value not in expected)
        if kind in ("union", "tagged-union"):
            choices = schema["choices"]
            choices = choices.values() if isinstance(choices, dict) else choices
            tried = (
                self._walk(c[0] if isinstance(c, tuple) else c, value, config) for c in choices
            )
            return min(tried, key=lambda attempt: attempt.misfits)
        if kind == "json" and "schema" in schema and isinstance(value, str):
            inner = self._walk(schema["schema"], json.loads(value), config)
            return _Translated(json.dumps(inner.value), inner.misfits)
        if kind == "chain":
            return self._walk(schema["steps"][0], value, config)
        for key in _INNER:
            if isinstance(schema.get(key), dict):
                return self._walk(schema[key], value, config)
        return self._container(schema, value, config)

    def _container(self, schema: _Schema, value: Any, config: _Schema) -> _Translated:
        if schema["type"] in _WITH_FIELDS:
            if not isinstance(value, dict):
                return _Translated(value, len(fields_of(schema)) + 1)
            return self._object(_fields(schema, config), value, config)
        if "values_schema" in schema and isinstance(value, dict):
            parts = [
                self._walk(schema["values_schema"], member, config) for member in value.values()
            ]
            translated: Any = dict(zip(value, (part.value for part in parts), strict=True))
        elif (items := _item_schemas(schema)) and isinstance(value, list):
            last = len(items) - 1
            parts = [self._walk(items[min(i, last)], item, config) for i, item in enumerate(value)]
            translated = [part.value for part in parts]
        else:
            return _Translated(value, len(value) + 1 if isinstance(value, dict | list) else 0)
        return _Translated(translated, sum(part.misfits for part in parts))

    def _object(self, fields: list[_Field], value: dict[str, Any], config: _Schema) -> _Translated:
        misfits = len(value.keys() ^ {field.written for field in fields})
        moving = [field for field in fields if _may_move(field, fields, value)]
        staying = {k: v for k, v in value.items() if all(k != field.written for field in moving)}
        moved = dict(staying)
        for field in fields:
            if field.written not in value:
                continue
            given = value[field.written]
            inner = self._walk(field.schema, given, config)
            misfits += inner.misfits
            if [field.written] in field.read:
                moved[field.written] = inner.value
            elif field in moving:
                # Another producer's payload may have the field where the model reads it.
                if any(_has({**staying, field.written: given}, path) for path in field.read):
                    moved.setdefault(field.written, given)
                else:
                    moved = _with(moved, field.read[0], inner.value)
        return _Translated(moved, misfits)


def _item_schemas(schema: _Schema) -> list[_Schema]:
    """Return the schemas of an array's items; the last one stands for the rest."""
    if "items_schema" in schema:
        items = schema["items_schema"]
        return items if isinstance(items, list) else [items]
    named_tuple = schema.get("fields") or schema.get("arguments_schema") or ()
    return [field["schema"] for field in named_tuple]


def _fields(schema: _Schema, config: _Schema) -> list[_Field]:
    fields = []
    for name, field in fields_of(schema).items():
        alias = field.get("validation_alias") if config.get("validate_by_alias", True) else None
        if isinstance(alias, list):
            read = list(alias) if isinstance(alias[0], list) else [alias]
        else:
            read = [[alias or name]]
        if config.get("validate_by_name") or config.get("populate_by_name"):
            read.append([name])
        fields.append(_Field(field.get("serialization_alias", name), read, field["schema"]))
    return fields


def _may_move(field: _Field, fields: list[_Field], value: dict[str, Any]) -> bool:
    """Return whether a key is not read as its own field, nor as one that has no other source."""
    return field.written in value and not any(
        [field.written] in other.read and (other is field or other.written not in value)
        for other in fields
    )


def _has(value: Any, path: _Path) -> bool:
    try:
        for step in path:
            if isinstance(value, str):
                return False
            value = value[step]
    except LookupError, TypeError:
        return False
    return True


def _with(container: Any, path: _Path, value: object) -> Any:
    """Return a copy of `container` that has `value` at `path`."""
    if not path:
        return value
    step, *rest = path
    if isinstance(step, str):
        keys = container if isinstance(container, dict) else {}
        return {**keys, step: _with(keys.get(step), rest, value)}
    items = list(container) if isinstance(container, list) else []
    items += [None] * (max(step + 1, -step) - len(items))
    items[step] = _with(items[step], rest, value)
    return items
