"""The schema with which fastavro reads a type's bytes.

It has the same encoding as the user's, but no logical types, defaults or names of the user's:
fastavro's rules for them differ from Java's. A union with several branches besides null holds each
in a record of one field, which adds no bytes and shows the reader which branch it got.
"""

from typing import Any

from bridge.records.formats.avro.model import NAMED, AvroType

__all__ = ["binary_schema", "branch_of", "symbol_datums"]


def binary_schema(top: AvroType) -> Any:
    """Return the schema to give to fastavro."""
    defined: set[AvroType] = set()

    def schema(avro_type: AvroType) -> Any:
        if avro_type.kind == "union":
            return [branch(avro_type, part) for part in avro_type.parts]
        if avro_type in defined or not (avro_type.parts or avro_type.kind in NAMED):
            return _name(avro_type)
        if avro_type.parts:
            key = "items" if avro_type.kind == "array" else "values"
            return {"type": avro_type.kind, key: schema(avro_type.parts[0])}
        defined.add(avro_type)
        named = {"type": avro_type.kind, "name": _name(avro_type)}
        if avro_type.kind == "record":
            return named | {
                "fields": [{"name": f.name, "type": schema(f.type)} for f in avro_type.fields]
            }
        if avro_type.kind == "enum":
            return named | {
                "symbols": [f"s{n}" for n in range(len(avro_type.attributes["symbols"]))]
            }
        return named | {"size": avro_type.attributes["size"]}

    def branch(union: AvroType, part: AvroType) -> Any:
        if not _is_wrapped(union, part):
            return schema(part)
        name = _wrapper(union, part)
        if (union.serial, part.serial) in wrapped:
            return name
        wrapped.add((union.serial, part.serial))
        return {"type": "record", "name": name, "fields": [{"name": name, "type": schema(part)}]}

    wrapped: set[tuple[int, int]] = set()
    return schema(top)


def symbol_datums(enum: AvroType) -> dict[str, str]:
    """Return the datum of each symbol."""
    return {symbol: f"s{n}" for n, symbol in enumerate(enum.attributes["symbols"])}


def branch_of(datum: dict[str, Any]) -> tuple[int, Any]:
    """Return the serial and the datum of the branch that was read from a union with several."""
    ((name, value),) = datum.items()
    return int(name.partition("_")[2]), value


def _is_wrapped(union: AvroType, part: AvroType) -> bool:
    return part.kind != "null" and len(union.choices) > 1


def _wrapper(union: AvroType, part: AvroType) -> str:
    return f"U{union.serial}_{part.serial}"


def _name(avro_type: AvroType) -> str:
    return f"T{avro_type.serial}" if avro_type.kind in NAMED else avro_type.kind
