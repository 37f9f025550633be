"""The outbox router's ``table.expand.json.payload``: infer a schema from a JSON payload."""

import json
from dataclasses import dataclass
from functools import reduce
from typing import Any, Final, NoReturn

from bridge.records.formats.debezium_converters import ConnectSchema, ConnectValue

__all__ = ["JsonExpander"]

_STRING: Final = ConnectSchema("string")
_BOOLEAN: Final = ConnectSchema("boolean")
_INT32: Final = ConnectSchema("int32")
_INT64: Final = ConnectSchema("int64")
_DOUBLE: Final = ConnectSchema("double")
# The schemas of values that reveal no type. They are compared by identity.
_NULL: Final = ConnectSchema("bytes")
_EMPTY_ARRAY: Final = ConnectSchema("array", items=_STRING)


def _reject_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not JSON")


_DECODER: Final = json.JSONDecoder(parse_constant=_reject_constant)


@dataclass(frozen=True, slots=True)
class JsonExpander:
    """Expands payloads.

    Attributes:
        root: the name of the outermost struct.
        keep_nulls, keep_empty_arrays: whether members with such values get a field.
    """

    root: str
    keep_nulls: bool
    keep_empty_arrays: bool

    def expand(self, text: str) -> tuple[ConnectSchema, ConnectValue] | None:
        """Return a payload's schema and value, or None if the router leaves it a string.

        It does so for all but objects, and for objects that no schema describes: those with an
        array of mixed types, an empty name, or an integer of more than 64 bits.
        """
        if not text.startswith("{"):
            return None
        try:
            document, _ = _DECODER.raw_decode(text)  # Jackson ignores what follows, too
            schema = self._infer_struct(self.root, document)
            return schema, _fitted(document, schema)
        except ValueError:
            return None

    def _infer_struct(self, name: str, node: dict[str, Any]) -> ConnectSchema:
        prefix = f"{name}." if name.strip() else ""
        members = ((key, self._infer(prefix + key, value)) for key, value in node.items())
        fields = tuple((key, schema) for key, schema in members if schema is not None)
        if "" in dict(fields):
            raise ValueError("a field has no name")
        return ConnectSchema("struct", name=name or None, fields=fields)

    def _infer(self, name: str, node: Any) -> ConnectSchema | None:
        """Return None for a value that gets no field. Raise ValueError for a mixed array."""
        if isinstance(node, dict):
            return self._infer_struct(name, node)
        if node is None:
            return _NULL if self.keep_nulls else None
        if not isinstance(node, list):
            return _scalar(node)
        if not node:
            return _EMPTY_ARRAY if self.keep_empty_arrays else None
        return ConnectSchema("array", items=self._infer_items(name, node))

    def _infer_items(self, name: str, array: list[Any]) -> ConnectSchema:
        present = [item for item in array if item is not None]
        kinds = {type(item) if isinstance(item, dict | list) else _scalar(item) for item in present}
        if len(kinds) > 1:
            raise ValueError("an array has elements of several types")
        if kinds == {dict}:
            structs = dict.fromkeys(self._infer_struct(name, item) for item in present)
            # Debezium's merged schema is not optional.
            return reduce(_merged, structs)._replace(optional=len(structs) == 1)
        schema = self._infer("", present[0] if present else None)
        if schema is None:
            raise ValueError("an array's first element has no type")
        return schema


def _scalar(node: object) -> ConnectSchema:
    if isinstance(node, str):
        return _STRING
    if isinstance(node, bool):
        return _BOOLEAN
    if not isinstance(node, int):
        return _DOUBLE
    if not -(2**63) <= node < 2**63:
        raise ValueError("an integer has more than 64 bits")
    return _INT32 if -(2**31) <= node < 2**31 else _INT64


def _merged(first: ConnectSchema, second: ConnectSchema) -> ConnectSchema:
    """Combine the schemas of two elements of an array.

    Debezium merges in an order that changes with each start of its JVM, and only at the top level,
    so it drops nested members at random. This keeps all members, in order of appearance.
    """
    if first is _NULL or (first is _EMPTY_ARRAY and second.type == "array"):
        return second
    if first.type != second.type or second is _EMPTY_ARRAY:
        return first  # `_fitted` detects a conflict
    if first.items and second.items:
        return first._replace(items=_merged(first.items, second.items))
    fields = dict(first.fields)
    for key, schema in second.fields:
        fields[key] = _merged(fields[key], schema) if key in fields else schema
    return first._replace(fields=tuple(fields.items()))


def _fitted(node: Any, schema: ConnectSchema) -> ConnectValue:
    """Return a node with the schema's fields. Raise ValueError if it has another type."""
    if isinstance(node, dict):
        if schema.type == "struct":
            return {key: _fitted(node.get(key), below) for key, below in schema.fields}
    elif isinstance(node, list):
        if schema.items is not None:
            return [_fitted(item, schema.items) for item in node]
    elif schema.optional if node is None else _scalar(node) == schema:
        scalar: ConnectValue = node
        return scalar
    raise ValueError("an element does not fit its array's schema")
