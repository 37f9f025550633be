"""Resolve the names in a schema, and make it self-contained.

Names are resolved as in Java's Avro 1.12: a type may be used before its definition, and defined
twice in the same way. Older parsers allow neither, so the result defines each at its first use.
"""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

from bridge.errors import shortened
from bridge.records.formats.avro.model import NAMED, PRIMITIVES, AvroType, Field, is_integer

__all__ = ["SharedTypes", "link", "shared_types"]

_CONTENT: Final = {"array": "items", "map": "values"}
_DEFINING: Final = (*NAMED, "error")
_SPELLING: Final = ("doc", "aliases", "namespace")


class _Definition(NamedTuple):
    """The JSON of a named type, and the namespace that surrounds it."""

    source: dict[str, Any]
    outer: str
    is_nested: bool


SharedTypes = Mapping[str, Sequence[_Definition]]
"""The definitions in other schemas, by full name."""


class Linked(NamedTuple):
    """A self-contained schema.

    Attributes:
        source: its JSON, which equals the given one if that was self-contained.
        types: all its types, the top level first.
        imported: the full names of the shared types in it.
    """

    source: Any
    types: list[AvroType]
    imported: set[str]


def shared_types(sources: Iterable[Any]) -> SharedTypes:
    """Collect the named types of schemas. A top-level definition hides the nested ones."""
    found: dict[str, list[_Definition]] = {}
    for source in sources:
        for definition in _definitions(source, "", is_nested=False):
            found.setdefault(_full_name(definition.source, definition.outer), []).append(definition)
    return {
        name: [definition for definition in listed if not definition.is_nested] or listed
        for name, listed in found.items()
    }


def link(source: Any, shared: SharedTypes) -> Linked:
    """Resolve a schema. Raises ValueError if nothing could be encoded with it."""
    linker = _Linker(shared_types([source]), shared)
    return Linked(linker.link(source, "")[0], linker.types, linker.imported)


class _Linker:
    def __init__(self, own: SharedTypes, shared: SharedTypes) -> None:
        self._own, self._shared = own, shared
        self._defined: dict[str, tuple[AvroType, _Definition]] = {}
        self.types: list[AvroType] = []
        self.imported: set[str] = set()

    def link(self, source: Any, namespace: str) -> tuple[Any, AvroType]:
        """Return the JSON to write inside `namespace`, and its type."""
        if isinstance(source, list):
            union = self._new("union", {})
            linked = [self.link(part, namespace) for part in source]
            union.parts = [part for _, part in linked]
            if any(part.kind == "union" for part in union.parts):
                raise ValueError("a union must not hold another union")
            return [part for part, _ in linked], union
        attributes = source if isinstance(source, dict) else {"type": source}
        kind = attributes.get("type")
        if not isinstance(kind, str):
            raise ValueError(f'{_shown(source)} is no type: "type" must be a name')
        if kind in PRIMITIVES:
            return source, self._new(kind, attributes)
        if kind in _DEFINING and source is attributes:
            return self._define(_Definition(source, namespace, is_nested=True), namespace)
        if kind in _CONTENT and source is attributes:
            container, key = self._new(kind, source), _CONTENT[kind]
            content, part = self.link(_required(source, key), namespace)
            container.parts = [part]
            return source | {key: content}, container
        return self._refer(kind, namespace)

    def _new(self, kind: str, attributes: dict[str, Any], name: str | None = None) -> AvroType:
        self.types.append(
            AvroType(kind, kind if name is None else name, len(self.types), attributes)
        )
        return self.types[-1]

    def _refer(self, written: str, namespace: str) -> tuple[Any, AvroType]:
        qualified = _qualified(written, namespace)
        for name in (qualified, written):
            if name in self._defined:
                return written, self._defined[name][0]
            if candidates := self._own.get(name) or self._shared.get(name):
                if name not in self._own:
                    self.imported.add(name)
                for other in candidates[1:]:
                    _require_same(name, candidates[0], other)
                return self._define(candidates[0], namespace)
        if written in (*_DEFINING, *_CONTENT):
            raise ValueError(f'a field\'s type must be {{"type": "{written}", …}}, not "{written}"')
        similar = [n for n in (*self._own, *self._shared) if n.split(".")[-1] == written]
        hint = f"; did you mean {_shown(similar[0])}?" if similar else ""
        raise ValueError(f"the type {_shown(qualified)} is not defined{hint}")

    def _define(self, definition: _Definition, namespace: str) -> tuple[Any, AvroType]:
        source, outer, _ = definition
        _required(source, "name", str)
        name = _full_name(source, outer)
        if name in self._defined:
            _require_same(name, self._defined[name][1], definition)
            return name, self._defined[name][0]
        kind, inner = source["type"].replace("error", "record"), name.rpartition(".")[0]
        named = self._new(kind, source, name)
        self._defined[name] = named, definition
        if _full_name(source, namespace) != name:
            source = source | {"namespace": inner}
        if kind == "enum":
            if not all(isinstance(symbol, str) for symbol in _required(source, "symbols", list)):
                raise ValueError(f"the symbols of {_shown(name)} must be strings")
        elif kind == "fixed":
            if not is_integer(source.get("size")) or source["size"] < 0:
                raise ValueError(f"the size of {_shown(name)} must be a number of bytes")
        elif "fields" in source:
            fields = [
                self._field(named, field, inner) for field in _required(source, "fields", list)
            ]
            source = source | {"fields": fields}
        return source, named

    def _field(self, record: AvroType, source: Any, namespace: str) -> Any:
        name = _required(source, "name", str)
        content, found = self.link(_required(source, "type"), namespace)
        record.fields.append(Field(name, found, source))
        return source | {"type": content}


def _definitions(source: Any, outer: str, *, is_nested: bool) -> Iterator[_Definition]:
    """Yield the named types in a schema, skipping malformed parts, which `link` reports."""
    match source:
        case list():
            for part in source:
                yield from _definitions(part, outer, is_nested=is_nested)
        case {"type": "array", "items": part} | {"type": "map", "values": part}:
            yield from _definitions(part, outer, is_nested=True)
        case {"type": kind, "name": str()} if kind in _DEFINING:
            yield _Definition(source, outer, is_nested)
            inner = _full_name(source, outer).rpartition(".")[0]
            if kind in ("record", "error") and isinstance(fields := source.get("fields"), list):
                parts = [field.get("type") for field in fields if isinstance(field, dict)]
                yield from _definitions(parts, inner, is_nested=True)


def _require_same(name: str, first: _Definition, second: _Definition) -> None:
    if first.source is not second.source and _meaning(*first[:2]) != _meaning(*second[:2]):
        raise ValueError(f"the type {_shown(name)} has two different definitions")


def _meaning(source: Any, namespace: str, *, is_top: bool = True) -> object:
    """Return a definition without its spelling. The named types in it are compared separately."""
    match source:
        case list():
            return [_meaning(part, namespace, is_top=False) for part in source]
        case str():
            return source if source in PRIMITIVES else _qualified(source, namespace)
        case {"type": kind, "name": str()} if kind in _DEFINING:
            name = _full_name(source, namespace)
            if not is_top:
                return name
            source, namespace = source | {"name": name}, name.rpartition(".")[0]
        case {"type": _}:
            pass
        case _:
            return source
    found = {key: value for key, value in source.items() if key not in _SPELLING}
    for key in found.keys() & {"type", "fields", "items", "values"}:
        found[key] = _meaning(found[key], namespace, is_top=False)
    return found if len(found) > 1 else found["type"]


def _full_name(source: dict[str, Any], outer: str) -> str:
    namespace = source.get("namespace", outer) or ""
    return _qualified(source["name"], namespace if isinstance(namespace, str) else outer)


def _qualified(name: str, namespace: str) -> str:
    return f"{namespace}.{name}" if namespace and "." not in name else name


def _required(source: Any, key: str, kind: type = object) -> Any:
    if not isinstance(source, dict) or key not in source or not isinstance(source[key], kind):
        raise ValueError(f'{_shown(source)} has no valid "{key}"')
    return source[key]


def _shown(source: Any) -> str:
    return shortened(json.dumps(source))
