"""The rules by which Java's Avro 1.12 refuses a schema, or ignores a part of it."""

import re
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Any, Final

from bridge.documents import Budget
from bridge.errors import shortened
from bridge.records.formats.avro.model import (
    NAMED,
    PRIMITIVES,
    AvroType,
    Field,
    aliases_of,
    is_integer,
)

__all__ = ["default_budget", "ignored_parts", "is_default", "violations"]

_ORDERS: Final = ("ascending", "descending", "ignore")
_JAVA_DOUBLE: Final = re.compile(
    r"\s*[-+]?(NaN|Infinity|(\d+\.?\d*|\.\d+)([eE][-+]?\d+)?[fFdD]?)\s*", re.ASCII
)
_LAST_JAVA_CHAR: Final = "\uffff"
_JSON_TYPES: Final = {
    "null": (type(None),),
    "boolean": (bool,),
    "float": (int, float),
    "double": (int, float),
}


def default_budget() -> Budget:
    """Return the limit for a schema's defaults: that of a record includes those of its fields."""
    return Budget(" with its defaults expanded")


def violations(types: Iterable[AvroType]) -> Iterator[str]:
    """Yield the reasons why Java refuses a schema. Raises `LimitError`."""
    budget = default_budget()
    for avro_type in types:
        if avro_type.kind == "union":
            yield from _repeated("a union has the branch", (part.name for part in avro_type.parts))
        elif avro_type.kind in NAMED:
            found = [
                *_of_named(avro_type),
                *(p for f in avro_type.fields for p in _of_field(f, budget)),
            ]
            yield from (f"{shortened(avro_type.name)}: {problem}" for problem in found)


def ignored_parts(types: Iterable[AvroType]) -> Iterator[str]:
    """Yield the logical types that readers ignore, although the author meant them."""
    for avro_type in types:
        if "logicalType" in avro_type.attributes and avro_type.logical is None:
            name = shortened(str(avro_type.attributes["logicalType"]))
            plain = avro_type.kind
            yield f"logical type {name} is unknown or invalid, so readers get a plain {plain}"
        for name, kind, attributes in avro_type.fields:
            if "logicalType" in attributes and not any(t.logical for t in (kind, *kind.parts)):
                yield f'readers ignore the logicalType of field {name}: move it into its "type"'


def is_default(kind: AvroType, value: Any, budget: Budget) -> bool:
    """Return whether Java accepts a default, which it judges by its JSON type alone."""
    if kind.kind == "union":
        return any(is_default(part, value, budget) for part in kind.parts)
    with budget.value(len(value) if isinstance(value, str) else 0):
        match kind.kind, value:
            case "int" | "long", _:
                return is_integer(value, 32 if kind.kind == "int" else 64)
            case "string" | "bytes" | "enum" | "fixed", str():
                return True
            case ("array", list()) | ("map", dict()):
                items = value.values() if isinstance(value, dict) else value
                return all(is_default(kind.parts[0], item, budget) for item in items)
            case "record", dict():
                return all(
                    is_default(f.type, value[f.name] if f.name in value else _default(f), budget)
                    for f in kind.fields
                )
        return type(value) in _JSON_TYPES.get(kind.kind, ())


def _default(field: Field) -> object:
    """Return a field's default; without one, a value of no type."""
    value = field.attributes.get("default", ...)
    is_float = field.type.kind in ("float", "double")
    return 0.0 if is_float and isinstance(value, str) and _JAVA_DOUBLE.fullmatch(value) else value


def _of_named(named: AvroType) -> Iterator[str]:
    attributes = named.attributes
    yield from _illegal("name", named.name.removeprefix(".").split("."))
    if named.name in PRIMITIVES:
        yield "it has the name of a primitive type"
    yield from _of_aliases(attributes)
    yield from _illegal("alias", (alias.split(".")[-1] for alias in aliases_of(attributes)))
    if named.kind == "enum":
        symbols, default = attributes["symbols"], attributes.get("default")
        yield from _illegal("symbol", symbols)
        yield from _repeated("it has the symbol", symbols)
        if isinstance(default, str) and default not in symbols:
            yield "its default is not one of its symbols"
    elif named.kind == "record":
        if "fields" not in attributes:
            yield 'it has no "fields"'
        yield from _illegal("field name", (field.name for field in named.fields))
        yield from _repeated("it has the field", (field.name for field in named.fields))


def _of_field(field: Field, budget: Budget) -> Iterator[str]:
    name, attributes = shortened(field.name), field.attributes
    yield from (f"field {name}: {problem}" for problem in _of_aliases(attributes))
    if str(attributes.get("order", _ORDERS[0])).lower() not in _ORDERS:
        yield f"the order of field {name} must be one of {', '.join(_ORDERS)}"
    if "default" in attributes and not is_default(field.type, _default(field), budget):
        yield f"the default of field {name} is not of its type"


def _of_aliases(attributes: dict[str, Any]) -> Iterator[str]:
    if attributes.get("aliases", []) != aliases_of(attributes):
        yield '"aliases" must be a list of strings'


def _illegal(what: str, names: Iterable[str]) -> Iterator[str]:
    for name in names:
        is_word = all(
            c <= _LAST_JAVA_CHAR and (c.isalpha() or c.isdecimal() or c == "_") for c in name
        )
        if not name or not is_word or name[0].isdecimal():
            rule = "must be letters, digits and _, and not start with a digit"
            yield f"the {what} {shortened(repr(name))} {rule}"


def _repeated(what: str, names: Iterable[str]) -> Iterator[str]:
    return (f"{what} {shortened(name)} twice" for name, n in Counter(names).items() if n > 1)
