"""The types of a parsed Avro schema, as a graph in which references are resolved."""

import math
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, Final, NamedTuple

__all__ = ["NAMED", "PRIMITIVES", "AvroType", "Field", "aliases_of", "is_integer", "logical_type"]

PRIMITIVES: Final = ("null", "boolean", "int", "long", "float", "double", "bytes", "string")
NAMED: Final = ("record", "enum", "fixed")

_UNITS: Final = ("millis", "micros", "nanos")
_LOGICAL: Final = {
    "int": ("date", "time-millis"),
    "long": ("time-micros", *(f"{at}timestamp-{unit}" for at in ("", "local-") for unit in _UNITS)),
    "string": ("uuid",),
    "bytes": ("decimal", "big-decimal"),
    "fixed": ("decimal", "uuid", "duration"),
}
_FIXED_SIZES: Final = {"uuid": 16, "duration": 12}


class Field(NamedTuple):
    """A field of a record, with its attributes as they are written."""

    name: str
    type: AvroType
    attributes: dict[str, Any]


@dataclass(eq=False, repr=False)
class AvroType:
    """A type. A recursive record contains itself.

    Attributes:
        kind: a primitive's name, one of `NAMED`, ``array``, ``map`` or ``union``.
        name: the full name of a named type, or else its kind. It identifies a union's branch.
        serial: unique in its schema.
        attributes: as they are written.
        parts: a union's branches, or the one type of an array's items or a map's values.
    """

    kind: str
    name: str
    serial: int
    attributes: dict[str, Any] = field(default_factory=dict)
    parts: list[AvroType] = field(default_factory=list)
    fields: list[Field] = field(default_factory=list)

    @cached_property
    def logical(self) -> str | None:
        """Its logical type, unless Avro ignores that."""
        return logical_type(self.kind, self.attributes)

    @property
    def choices(self) -> list[AvroType]:
        """A union's branches except null."""
        return [part for part in self.parts if part.kind != "null"]


def logical_type(kind: str, attributes: dict[str, Any]) -> str | None:
    """Return the logical type in these attributes; None if it is unknown, or invalid for `kind`."""
    name: str | None = attributes.get("logicalType")
    if name not in _LOGICAL.get(kind, ()):
        return None
    if name == "decimal":
        precision, scale = attributes.get("precision"), attributes.get("scale", 0)
        most = math.log10(2) * (8 * attributes["size"] - 1) if kind == "fixed" else math.inf
        if not (is_integer(precision) and is_integer(scale)):
            return None
        return name if 0 <= scale <= attributes["precision"] <= most and precision else None
    return name if kind != "fixed" or attributes["size"] == _FIXED_SIZES[name] else None


def is_integer(value: object, bits: int = 32) -> bool:
    """Return whether a JSON value is an integer of that size, written without a fraction."""
    return type(value) is int and -(1 << bits - 1) <= value < 1 << bits - 1


def aliases_of(attributes: dict[str, Any]) -> list[str]:
    """Return the aliases of a field or a named type, without malformed ones."""
    given = attributes.get("aliases")
    return [alias for alias in given if isinstance(alias, str)] if isinstance(given, list) else []
