"""Convert JSON scalars to Avro values, refusing whatever would not be read back the same."""

import base64
import io
import re
import struct
from collections.abc import Callable, Mapping
from contextlib import suppress
from decimal import Decimal
from functools import partial
from typing import Any

from fastavro import parse_schema, schemaless_reader, schemaless_writer

from bridge.records.formats.avro.binary import symbol_datums
from bridge.records.formats.avro.model import AvroType

__all__ = [
    "Converter",
    "MismatchError",
    "integer",
    "not_a_number",
    "read_big_decimal",
    "read_decimal",
    "scalar_converter",
    "string",
]

Converter = Callable[[Any], Any]
"""Returns the Avro datum of a JSON value, or raises `MismatchError`."""

_UUID = re.compile(r"[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}")
_NUMBER = re.compile(r"-?[0-9]+(\.[0-9]+)?([eE][-+]?[0-9]{1,9})?")
_BIG_DECIMAL = parse_schema(
    {
        "type": "record",
        "name": "BigDecimal",
        "fields": [{"name": "unscaled", "type": "bytes"}, {"name": "scale", "type": "int"}],
    }
)
_INT64_DIGITS = 19
_JSON_TYPES = {
    type(None): "null",
    bool: "a boolean",
    int: "a number",
    Decimal: "a number",
    str: "a string",
    list: "an array",
    dict: "an object",
}


class MismatchError(ValueError):
    """A value does not fit its schema. The message never quotes it: it may be personal data.

    Attributes:
        path: where the value is, such as ``.lines[2].price``.
    """

    path = ""

    @classmethod
    def of_type(cls, value: object, expected: str) -> MismatchError:
        """Return the error for a value of the wrong JSON type."""
        return cls(f"is {_JSON_TYPES[type(value)]}, not {expected}")

    def within(self, step: str) -> MismatchError:
        """Prepend a step to the path, and return the error."""
        self.path = step + self.path
        return self


def scalar_converter(scalar: AvroType) -> Converter:
    """Return the converter for a primitive, fixed or enum type, except for times.

    As Avro specifies, an unknown or invalid logical type is treated as its underlying type.
    """
    attributes = scalar.attributes
    size = attributes["size"] if scalar.kind == "fixed" else None
    match scalar.kind, scalar.logical:
        case _, "decimal":
            return partial(_decimal, attributes["precision"], attributes.get("scale", 0), size)
        case _, "big-decimal":
            return _big_decimal
        case kind, "uuid":
            return _uuid if kind == "string" else _fixed_uuid
        case "enum", _:
            return partial(_symbol, symbol_datums(scalar))
        case "bytes" | "fixed", _:
            convert = partial(_bytes, size)
            is_meant = attributes.get("logicalType") == "decimal"
            return partial(not_a_number, convert) if is_meant else convert
    return _PRIMITIVE[scalar.kind]


def not_a_number(convert: Converter, value: object) -> object:
    """Convert bytes that were meant to be a decimal: a number such as "1250" is Base64 too."""
    if type(value) in (int, Decimal) or (type(value) is str and _NUMBER.fullmatch(value)):
        raise MismatchError("is a number, but Avro ignores its decimal; see `bridge schema check`")
    return convert(value)


def read_decimal(scale: int, data: bytes) -> Decimal:
    """Return the number in the bytes of a decimal, with all its digits."""
    sign, digits, _ = Decimal(int.from_bytes(data, signed=True)).as_tuple()
    return Decimal((sign, digits, -scale))


def read_big_decimal(data: bytes) -> Decimal | None:
    """Return the number in the bytes of a big-decimal; None if they are malformed."""
    body = io.BytesIO(data)
    with suppress(EOFError, IndexError, ValueError, ArithmeticError, MemoryError):
        found: Any = schemaless_reader(body, _BIG_DECIMAL, None)
        if found["unscaled"] and body.tell() == len(data):
            return read_decimal(integer(32, found["scale"]), found["unscaled"])
    return None


def _null(value: object) -> None:
    if value is not None:
        raise MismatchError.of_type(value, "null")


def _boolean(value: object) -> bool:
    if type(value) is not bool:
        raise MismatchError.of_type(value, "a boolean")
    return value


def string(value: object) -> str:
    """Convert a string."""
    if type(value) is not str:
        raise MismatchError.of_type(value, "a string")
    if not value.isascii():
        try:
            value.encode()
        except UnicodeEncodeError:
            raise MismatchError("holds a lone surrogate, which is not Unicode") from None
    return value


def integer(bits: int, value: object) -> int:
    """Convert a whole number that fits in `bits`."""
    if type(value) is Decimal:
        if value != value.to_integral_value():
            raise MismatchError("has a fraction, but must be an integer")
        value = int(value) if not value or value.adjusted() < _INT64_DIGITS else 1 << bits
    if type(value) is not int:
        raise MismatchError.of_type(value, "an integer")
    if not -(1 << bits - 1) <= value < 1 << bits - 1:
        raise MismatchError(f"does not fit in {bits} bits")
    return value


def _float(kind: str, value: object) -> float:
    """Accept a number if the nearest float has the same digits, as far as they are written."""
    if type(value) is not Decimal and type(value) is not int:
        raise MismatchError.of_type(value, "a number")
    exact = Decimal(value)
    nearest = float(exact)
    if kind == "float":
        try:
            (nearest,) = struct.unpack("f", struct.pack("f", nearest))
        except OverflowError:
            raise MismatchError("is too large for a float") from None
    if Decimal(repr(nearest)) != exact:
        digits = len(bytes(exact.as_tuple().digits).rstrip(b"\0"))
        if Decimal(f"{nearest:.{digits - 1}e}") != exact:
            raise MismatchError(f"would be rounded in a {kind}; use a decimal")
    return nearest


def _number(value: object) -> Decimal:
    if type(value) is int or (type(value) is str and _NUMBER.fullmatch(value)):
        value = Decimal(value)
    if type(value) is not Decimal:
        raise MismatchError.of_type(value, "a decimal number")
    return value


def _decimal(precision: int, scale: int, size: int | None, value: object) -> bytes:
    """Convert without `Decimal` arithmetic, which rounds to the precision of its context."""
    sign, digits, exponent = _number(value).as_tuple()
    significant = bytes(digits).rstrip(b"\0")
    zeros = int(exponent) + scale + len(digits) - len(significant) if significant else 0
    if zeros < 0:
        raise MismatchError(f"has more than {scale} decimal places")
    if len(significant) + zeros > precision:
        raise MismatchError(f"has too many digits for decimal({precision}, {scale})")
    unscaled = int(Decimal((sign, tuple(significant), zeros)))
    return unscaled.to_bytes(size or unscaled.bit_length() // 8 + 1, signed=True)


def _bytes(size: int | None, value: object) -> bytes:
    text = string(value)
    try:
        data = base64.b64decode(text, validate=True)
    except ValueError:
        raise MismatchError("is not Base64") from None
    if size is not None and len(data) != size:
        raise MismatchError(f"has {len(data)} bytes, not {size}")
    return data


def _big_decimal(value: object) -> bytes:
    """Convert a number, or accept the encoded bytes in Base64."""
    if type(value) is str and not _NUMBER.fullmatch(value):
        if read_big_decimal(data := _bytes(None, value)) is None:
            raise MismatchError.of_type(value, "a decimal number")
        return data
    _, digits, exponent = _number(value).as_tuple()
    scale, out = integer(32, -int(exponent)), io.BytesIO()
    unscaled = _decimal(len(digits), scale, None, value)
    schemaless_writer(out, _BIG_DECIMAL, {"unscaled": unscaled, "scale": scale})
    return out.getvalue()


def _symbol(datums: Mapping[str, str], value: object) -> str:
    if (datum := datums.get(string(value))) is None:
        raise MismatchError("is not a symbol of its enum")
    return datum


def _uuid(value: object) -> str:
    if not _UUID.fullmatch(text := string(value)):
        raise MismatchError("is not a UUID")
    return text


def _fixed_uuid(value: object) -> bytes:
    """Convert a UUID, or accept its bytes in Base64."""
    if string(value).endswith("=="):
        return _bytes(16, value)
    return bytes.fromhex(_uuid(value).replace("-", ""))


_PRIMITIVE: dict[str, Converter] = {
    "null": _null,
    "boolean": _boolean,
    "int": partial(integer, 32),
    "long": partial(integer, 64),
    "float": partial(_float, "float"),
    "double": partial(_float, "double"),
    "bytes": partial(_bytes, None),
    "string": string,
}
