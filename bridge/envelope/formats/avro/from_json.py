"""Convert parsed JSON to an Avro datum, strictly.

fastavro's own checks do not suffice: it rounds floats, cuts times short, and picks a union's branch
by resemblance.
"""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any

from bridge.documents import Budget, LimitError
from bridge.envelope.formats.avro.scalars import Converter, MismatchError, scalar_converter
from bridge.errors import shortened

__all__ = ["Converter", "converter_of"]

_NAMED = ("record", "enum", "fixed")
_string = scalar_converter({"type": "string"})


def converter_of(schema: Any) -> Converter:
    """Return the converter for a schema that fastavro has parsed, so that its names are full."""
    return _Compiler().compile(schema)


class _Compiler:
    """Builds the converters of one schema, whose named types may refer to each other."""

    def __init__(self) -> None:
        self._schemas: dict[str, Any] = {}
        self._converters: dict[str, Converter] = {}
        self._defaults = Budget(" with its defaults expanded")

    def compile(self, schema: Any) -> Converter:
        if isinstance(schema, list):
            return partial(_union, [(_branch_name(part), self.compile(part)) for part in schema])
        if isinstance(schema, str):
            return self._converters.get(schema) or scalar_converter({"type": schema})
        match schema["type"]:
            case "array":
                return partial(_array, self.compile(schema["items"]))
            case "map":
                return partial(_map, self.compile(schema["values"]))
            case "record":
                return self._record(schema)
            case "enum" | "fixed":
                return self._define(schema, scalar_converter(schema))
            case _:
                return scalar_converter(schema)

    def _define(self, schema: Any, converter: Converter) -> Converter:
        self._schemas[schema["name"]], self._converters[schema["name"]] = schema, converter
        return converter

    def _record(self, schema: Any) -> Converter:
        fields: dict[str, Converter] = {}
        defaults: dict[str, object] = {}
        # Defined before its fields, which may refer to it.
        converter = self._define(schema, partial(_record, fields, defaults))
        for field in schema["fields"]:
            fields[field["name"]] = self.compile(field["type"])
            if "default" in field:
                defaults[field["name"]] = self._default(field["type"], field["default"])
        return converter

    def _default(self, schema: Any, value: Any) -> object:
        """Count a default: that of a record includes its fields' defaults, as an alias would."""
        with self._defaults.value(len(value) if isinstance(value, str) else 0):
            return self._datum(schema, value)

    def _datum(self, schema: Any, value: Any) -> object:
        """Return the datum of a default: it is of a union's first branch, and bytes are Latin-1."""
        if isinstance(schema, list):
            try:
                return _branch_name(schema[0]), self._default(schema[0], value)
            except LimitError:
                raise
            except (ValueError, TypeError, AttributeError):
                raise ValueError("the default of a union must be of its first branch") from None
        if isinstance(schema, str):
            schema = self._schemas.get(schema, {"type": schema})
        match schema["type"]:
            case "bytes" | "fixed":
                if len(value) != schema.get("size", len(value)):
                    raise ValueError(f"the default of {schema['name']} has another size")
                return str.encode(value, "latin-1")
            case "float" | "double":
                return float(value)
            case "array":
                return [self._default(schema["items"], item) for item in value]
            case "map":
                return {key: self._default(schema["values"], item) for key, item in value.items()}
            case "record":
                return {
                    f["name"]: self._default(f["type"], value.get(f["name"], f.get("default")))
                    for f in schema["fields"]
                }
            case _:
                return scalar_converter({**schema, "logicalType": None})(value)


def _branch_name(schema: Any) -> str:
    """Return the name by which fastavro selects a union's branch."""
    if isinstance(schema, str):
        return schema
    return str(schema["name"] if schema["type"] in _NAMED else schema["type"])


def _record(fields: Mapping[str, Converter], defaults: Mapping[str, object], value: Any) -> object:
    if type(value) is not dict:
        raise MismatchError.of_type(value, "an object")
    datum = {**defaults}
    for name, item in value.items():
        convert = fields.get(name)
        if convert is None:
            raise MismatchError("is not in the schema").within(f".{shortened(name)}")
        try:
            datum[name] = convert(item)
        except MismatchError as e:
            raise e.within(f".{name}") from None
    if len(datum) < len(fields):
        missing = next(name for name in fields if name not in datum)
        raise MismatchError("is missing, and has no default").within(f".{missing}")
    return datum


def _array(convert: Converter, value: Any) -> object:
    if type(value) is not list:
        raise MismatchError.of_type(value, "an array")
    datum: list[object] = []
    try:
        datum.extend(map(convert, value))
    except MismatchError as e:
        raise e.within(f"[{len(datum)}]") from None
    return datum


def _map(convert: Converter, value: Any) -> object:
    if type(value) is not dict:
        raise MismatchError.of_type(value, "an object")
    datum = {}
    for key, item in value.items():
        try:
            datum[_string(key)] = convert(item)
        except MismatchError as e:
            raise e.within(f".{shortened(key)}") from None
    return datum


def _union(branches: Sequence[tuple[str, Converter]], value: Any) -> object:
    """Take the first branch that the value fits; if none, report the deepest mismatch."""
    closest: MismatchError | None = None
    for name, convert in branches:
        if (value is None) == (name == "null"):
            try:
                return name, convert(value)
            except MismatchError as e:
                closest = e if closest is None or len(e.path) > len(closest.path) else closest
    raise closest or MismatchError.of_type(value, "a branch of its union")
