"""Convert parsed JSON to Avro's bytes, strictly.

fastavro's own checks do not suffice: it rounds floats, cuts times short, and picks a union's branch
by resemblance. Writing the bytes while checking is also cheaper than a second walk by fastavro.
"""

from array import array
from collections import Counter
from dataclasses import replace
from functools import partial
from typing import Any

from bridge.documents import LimitError
from bridge.errors import shortened
from bridge.records.formats.avro.binary import binary_schema
from bridge.records.formats.avro.model import AvroType, Field, aliases_of, logical_type
from bridge.records.formats.avro.rules import default_budget, is_default
from bridge.records.formats.avro.scalars import (
    Converter,
    MismatchError,
    ieee_bytes,
    not_a_number,
    read_big_decimal,
    scalar_converter,
    string,
)
from bridge.records.formats.avro.times import TimeRules, TimeType, is_time
from bridge.records.formats.avro.unions import (
    Union,
    best_named,
    branch_index,
    is_discriminator,
    names,
)
from bridge.records.record_bytes import VARINTS, framed

__all__ = ["JsonConverter"]


class JsonConverter:
    """Converts the payloads of one event type; not thread-safe.

    Args:
        event_type: names the top-level record, or the branch of a top-level union.
    """

    def __init__(self, top: AvroType, event_type: str, times: TimeRules) -> None:
        self._times = times
        self._records: dict[AvroType, _Record] = {}
        self._results: dict[Any, Any] = {}
        self._checked, self._expanded = default_budget(), default_budget()
        self._prefix = b""
        if top.kind == "union":
            named = best_named({part: names(event_type, part) for part in top.parts})
            if len(named) == 1:
                self._prefix, top = branch_index(top, named[0]), named[0]
        self._convert = self._compile(top)
        if top in self._records:
            self._records[top].event_type = event_type

    def convert(self, value: Any) -> bytes:
        """Return a payload's bytes. Raises `MismatchError`."""
        try:
            return self._prefix + self._convert(value)
        finally:
            self._results.clear()

    def _compile(self, avro_type: AvroType, meant: dict[str, Any] | None = None) -> Converter:
        """Return a type's converter; `meant` are the attributes of its field."""
        match avro_type.kind:
            case "union":
                parts = [self._compile(part, meant) for part in avro_type.parts]
                return Union(avro_type, parts, self._results).convert
            case "array" | "map":
                return partial(
                    _array if avro_type.kind == "array" else _map, self._compile(avro_type.parts[0])
                )
            case "record":
                return (self._records.get(avro_type) or self._record(avro_type)).convert
        return self._scalar(avro_type, meant or {})

    def _scalar(self, avro_type: AvroType, meant: dict[str, Any]) -> Converter:
        if avro_type.logical and is_time(avro_type.logical):
            return partial(_time, TimeType(avro_type.logical, self._times))
        convert = scalar_converter(avro_type)
        # Avro ignores a logical type beside a field's name, but it shows the unit of the numbers.
        if avro_type.kind in ("int", "long") and (logical := logical_type(avro_type.kind, meant)):
            as_time = partial(_time, TimeType(logical, self._times))
            return lambda value: convert(value) if type(value) is int else as_time(value)
        if (
            avro_type.kind == "bytes"
            and not avro_type.logical
            and meant.get("logicalType") == "decimal"
        ):
            return partial(not_a_number, convert)
        return convert

    def _record(self, avro_type: AvroType) -> _Record:
        record = self._records[avro_type] = _Record(
            avro_type
        )  # before its fields, which may refer to it
        types: dict[str, AvroType] = {}
        for field in avro_type.fields:
            # A registry may hold a schema that repeats a field. Its bytes are written each time.
            first = types.setdefault(field.name, field.type)
            if first is not field.type and binary_schema(first) != binary_schema(field.type):
                raise MismatchError(f"has the field {shortened(field.name)} with two types")
            record.fields[field.name] = self._compile(field.type, field.attributes)
            if "default" in field.attributes:
                try:
                    record.defaults[field.name] = self._default(field.type, _default_of(field))
                except LimitError:
                    raise
                except ValueError, TypeError, AttributeError, LookupError, OverflowError:
                    record.unreadable_defaults.add(field.name)
        return record

    def _default(self, avro_type: AvroType, value: Any) -> bytes:
        """Return the bytes of a default. Java accepts some in a schema that it cannot read."""
        if avro_type.kind == "union":
            fitting = (part for part in avro_type.parts if is_default(part, value, self._checked))
            part = next(fitting, avro_type.parts[0])
            return branch_index(avro_type, part) + self._default(part, value)
        with self._expanded.value(len(value) if isinstance(value, str) else 0):
            match avro_type.kind:
                case "array":
                    return _block([self._default(avro_type.parts[0], item) for item in value])
                case "map":
                    part = avro_type.parts[0]
                    return _block([string(k) + self._default(part, v) for k, v in value.items()])
                case "record":
                    return b"".join(
                        self._default(f.type, value.get(f.name, _default_of(f)))
                        for f in avro_type.fields
                    )
            return self._scalar_default(avro_type, value)

    def _scalar_default(self, avro_type: AvroType, value: Any) -> bytes:
        if avro_type.kind == "double":
            return ieee_bytes("double", float(value))
        if avro_type.kind == "float":
            (nearest,) = array("f", [float(value)])  # infinite if it is too large, as in Java
            return ieee_bytes("float", nearest)
        if avro_type.kind not in ("bytes", "fixed"):
            is_stored = avro_type.logical not in ("uuid", "time-millis", "time-micros")
            return self._scalar(
                replace(avro_type, attributes={}) if is_stored and avro_type.logical else avro_type,
                {},
            )(value)
        data = str.encode(value, "latin-1")
        if (
            (avro_type.kind == "fixed" and len(data) != avro_type.attributes["size"])
            or (avro_type.logical == "decimal" and not data)
            or (avro_type.logical == "big-decimal" and read_big_decimal(data) is None)
        ):
            raise MismatchError("is malformed")
        return data if avro_type.kind == "fixed" else framed(data)


def _default_of(field: Field) -> Any:
    return field.attributes.get("default")


class _Record:
    """Converts the values of a record."""

    def __init__(self, record: AvroType) -> None:
        self._type = record
        self._order = [field.name for field in record.fields]
        self.fields: dict[str, Converter] = {}
        self.defaults: dict[str, bytes] = {}
        self.unreadable_defaults: set[str] = set()
        self.event_type: str | None = None
        aliases = [(a, f.name) for f in record.fields for a in set(aliases_of(f.attributes))]
        uses = Counter(alias for alias, _ in aliases)
        self._aliases = {alias: name for alias, name in aliases if uses[alias] == 1}

    def convert(self, value: Any) -> bytes:
        if type(value) is not dict:
            raise MismatchError.of_type(value, "an object")
        fields, datum = self.fields, self.defaults.copy()
        if not value.keys() <= fields.keys():
            value = self._by_field(value)
        if len(value) < len(fields):
            for name in fields:
                if name not in value and name not in datum:
                    is_bad = name in self.unreadable_defaults
                    default = (
                        "its default is not valid for its type" if is_bad else "has no default"
                    )
                    raise MismatchError(f"is missing, and {default}").within(f".{name}")
        for name, item in value.items():
            try:
                datum[name] = fields[name](item)
            except MismatchError as e:
                raise e.within(f".{name}") from None
        return b"".join([datum[name] for name in self._order])

    def _by_field(self, value: dict[str, Any]) -> dict[str, Any]:
        """Replace aliases, and leave out a member that only names this record."""
        found = {}
        for key, item in value.items():
            name = key if key in self.fields else self._aliases.get(key)
            if name in found:
                raise MismatchError("is given twice, by an alias").within(f".{name}")
            if name is not None:
                found[name] = item
            elif not is_discriminator(key):
                raise MismatchError("is not in the schema").within(f".{shortened(key)}")
            elif not (names(item, self._type) or (item is not None and item == self.event_type)):
                problem = f"is not in the schema, and does not name {self._type.name}"
                raise MismatchError(problem).within(f".{shortened(key)}")
        return found


def _time(time_type: TimeType, value: Any) -> bytes:
    return VARINTS[time_type.from_json(value)]


def _array(convert: Converter, value: Any) -> bytes:
    if type(value) is not list:
        raise MismatchError.of_type(value, "an array")
    items: list[bytes] = []
    try:
        items.extend(map(convert, value))
    except MismatchError as e:
        raise e.within(f"[{len(items)}]") from None
    return _block(items)


def _map(convert: Converter, value: Any) -> bytes:
    if type(value) is not dict:
        raise MismatchError.of_type(value, "an object")
    entries = []
    for key, item in value.items():
        try:
            data = convert(item)
            entries.append(string(key) + data)
        except MismatchError as e:
            raise e.within(f".{shortened(key)}") from None
    return _block(entries)


def _block(items: list[bytes]) -> bytes:
    """Return the bytes of an array or a map: one block, and the empty one that ends it."""
    return b"".join([VARINTS[len(items)], *items, b"\0"]) if items else b"\0"
