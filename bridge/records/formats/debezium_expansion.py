"""The outbox router's ``table.expand.json.payload``: infer a schema from a JSON payload.

The schema depends only on the payload's outline: its names and the types of its values. An outline
has each kind of element of an array once, and most events of a type have the same one. So only
`_outline` visits every value, and the rules run once for many events.
"""

import json
from dataclasses import dataclass
from functools import lru_cache, reduce
from types import NoneType
from typing import Any, Final, NamedTuple, NoReturn

import msgspec

from bridge.records.formats.debezium_converters import ConnectSchema, ConnectValue, parse_double

__all__ = ["JsonExpander"]

type _Outline = Any
"""``(dict, names, outlines)`` for an object, and ``(list, outlines)`` for an array. For a scalar it
is its Python type, or `_LONG` or `_TOO_LONG`. These are plain tuples, which are fastest to create.
"""

_LONG: Final = "an integer of more than 32 bits"
_TOO_LONG: Final = "an integer of more than 64 bits"

_MAX_CACHED: Final = 128
_MAX_CACHED_CHARACTERS: Final = 16_384
"""Bounds the memory of the cache: an object whose names are ids has an outline of its own size."""

_STRING: Final = ConnectSchema("string")
_BOOLEAN: Final = ConnectSchema("boolean")
_INT32: Final = ConnectSchema("int32")
_INT64: Final = ConnectSchema("int64")
_DOUBLE: Final = ConnectSchema("double")
# The schemas of values that reveal no type. They are compared by identity.
_NULL: Final = ConnectSchema("bytes")
_EMPTY_ARRAY: Final = ConnectSchema("array", items=_STRING)

_SCALARS: Final = {str: _STRING, bool: _BOOLEAN, int: _INT32, _LONG: _INT64}
_NESTED: Final = frozenset(("struct", "array"))


def _reject_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not JSON")


_STRICT: Final = msgspec.json.Decoder(float_hook=parse_double)
_LENIENT: Final = json.JSONDecoder(parse_float=parse_double, parse_constant=_reject_constant)


class _Expansion(NamedTuple):
    """The schema of an outline, and whether its objects have just the schema's fields, in order."""

    schema: ConnectSchema
    is_exact: bool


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
        expansion_of = _cached_expansion if len(text) <= _MAX_CACHED_CHARACTERS else _expansion
        try:
            document = _parse(text)
            schema, is_exact = expansion_of(self, _outline(document))
        except ValueError:
            return None
        return schema, document if is_exact else _fitted(document, schema)

    def infer(self, name: str, outline: _Outline) -> ConnectSchema | None:
        """Return None for a value that gets no field. Raise ValueError for a mixed array."""
        if outline is NoneType:
            return _NULL if self.keep_nulls else None
        if not isinstance(outline, tuple):
            return _scalar(outline)
        if outline[0] is dict:
            return self.infer_struct(name, outline)
        _, elements = outline
        if not elements:
            return _EMPTY_ARRAY if self.keep_empty_arrays else None
        return ConnectSchema("array", items=self._infer_items(name, elements))

    def infer_struct(self, name: str, outline: _Outline) -> ConnectSchema:
        """Do as `infer` for an object."""
        _, keys, outlines = outline
        prefix = f"{name}." if name.strip() else ""
        pairs = zip(keys, outlines, strict=True)
        members = ((key, self.infer(prefix + key, member)) for key, member in pairs)
        fields = tuple((key, schema) for key, schema in members if schema is not None)
        if "" in dict(fields):
            raise ValueError("a field has no name")
        return ConnectSchema("struct", name=name or None, fields=fields)

    def _infer_items(self, name: str, elements: tuple[_Outline, ...]) -> ConnectSchema:
        present = [item for item in elements if item is not NoneType]
        kinds = {item[0] if isinstance(item, tuple) else _scalar(item) for item in present}
        if len(kinds) > 1:
            raise ValueError("an array has elements of several types")
        if kinds == {dict}:
            structs = dict.fromkeys(self.infer_struct(name, item) for item in present)
            # Debezium's merged schema is not optional.
            return reduce(_merged, structs)._replace(optional=len(structs) == 1)
        schema = self.infer("", present[0] if present else NoneType)
        if schema is None:
            raise ValueError("an array's first element has no type")
        return schema


def _parse(text: str) -> Any:
    try:
        return _STRICT.decode(text)
    except ValueError:  # Jackson also accepts lone surrogates, and ignores text after the object
        return _LENIENT.raw_decode(text)[0]


def _outline(node: Any) -> _Outline:
    """Return the outline of an object or an array."""
    is_object = type(node) is dict
    outlines = []
    for value in node.values() if is_object else node:
        outline: _Outline = type(value)
        if outline is dict or outline is list:
            outline = _outline(value)
        elif outline is int and not -(2**31) <= value < 2**31:
            outline = _LONG if -(2**63) <= value < 2**63 else _TOO_LONG
        outlines.append(outline)
    if is_object:
        return dict, tuple(node), tuple(outlines)
    return list, tuple(dict.fromkeys(outlines))


def _expansion(expander: JsonExpander, outline: _Outline) -> _Expansion:
    schema = expander.infer_struct(expander.root, outline)
    return _Expansion(schema, _fits_exactly(outline, schema))


_cached_expansion: Final = lru_cache(_MAX_CACHED)(_expansion)


def _scalar(outline: _Outline) -> ConnectSchema:
    if outline is _TOO_LONG:
        raise ValueError(f"{outline} has no schema")
    return _SCALARS.get(outline, _DOUBLE)


def _merged(first: ConnectSchema, second: ConnectSchema) -> ConnectSchema:
    """Combine the schemas of two elements of an array.

    Debezium merges in an order that changes with each start of its JVM, and only at the top level,
    so it drops nested members at random. This keeps all members, in order of appearance.
    """
    if first is _NULL or (first is _EMPTY_ARRAY and second.type == "array"):
        return second
    if first.type != second.type or second is _EMPTY_ARRAY:
        return first  # `_fits_exactly` detects a conflict
    if first.items and second.items:
        return first._replace(items=_merged(first.items, second.items))
    fields = dict(first.fields)
    for key, schema in second.fields:
        fields[key] = _merged(fields[key], schema) if key in fields else schema
    return first._replace(fields=tuple(fields.items()))


def _fits_exactly(outline: _Outline, schema: ConnectSchema) -> bool:
    """Return whether a value needs no `_fitted`. Raise ValueError if it has another type.

    Every part is checked, because a later one may have such a conflict.
    """
    if not isinstance(outline, tuple):
        if schema.optional if outline is NoneType else _scalar(outline) == schema:
            return True
    elif outline[0] is dict and schema.type == "struct":
        _, keys, outlines = outline
        members = dict(zip(keys, outlines, strict=True))
        parts = [_fits_exactly(members.get(key, NoneType), below) for key, below in schema.fields]
        return all(parts) and keys == tuple(key for key, _ in schema.fields)
    elif outline[0] is list and schema.items is not None:
        parts = [_fits_exactly(element, schema.items) for element in outline[1]]
        return all(parts)
    raise ValueError("an element does not fit its array's schema")


def _fitted(node: Any, schema: ConnectSchema) -> ConnectValue:
    """Return an object or an array in which each object has the fields of its schema."""
    if node is None:
        return None
    if (items := schema.items) is not None:
        return [_fitted(item, items) for item in node] if items.type in _NESTED else list(node)
    return {
        key: _fitted(node.get(key), below) if below.type in _NESTED else node.get(key)
        for key, below in schema.fields
    }
