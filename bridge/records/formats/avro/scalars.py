"""Convert JSON scalars to Avro's bytes, refusing whatever would not be read back the same."""

import base64
import io
import re
import struct
from collections.abc import Callable, Mapping
from contextlib import suppress
from decimal import Decimal
from functools import partial
from typing import Any

from fastavro import parse_schema, schemaless_reader

from bridge.records.formats.avro.model import AvroType
from bridge.records.record_bytes import VARINTS, framed

__all__ = [
    "Converter",
    "MismatchError",
    "ieee_bytes",
    "integer",
    "not_a_number",
    "read_big_decimal",
    "read_decimal",
    "scalar_converter",
    "string",
]

Converter = Callable[[Any], bytes]
"""Returns Avro's bytes for a JSON value, or raises `MismatchError`.

Avro writes numbers and lengths as Kafka's records do.
"""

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
_IEEE = {"float": struct.Struct("<f"), "double": struct.Struct("<d")}
_SAFE_DIGITS = {"float": 6, "double": 15}
"""Every number with so many digits and without an exponent is read back the same."""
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
            symbols = {symbol: VARINTS[n] for n, symbol in enumerate(attributes["symbols"])}
            return partial(_symbol, symbols)
        case "bytes" | "fixed", _:
            convert = partial(_bytes, size)
            is_meant = attributes.get("logicalType") == "decimal"
            return partial(not_a_number, convert) if is_meant else convert
    return _PRIMITIVE[scalar.kind]


def not_a_number(convert: Converter, value: object) -> bytes:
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


def _null(value: object) -> bytes:
    if value is not None:
        raise MismatchError.of_type(value, "null")
    return b""


def _boolean(value: object) -> bytes:
    if type(value) is not bool:
        raise MismatchError.of_type(value, "a boolean")
    return b"\1" if value else b"\0"


def string(value: object) -> bytes:
    """Convert a string."""
    if type(value) is not str:
        raise MismatchError.of_type(value, "a string")
    try:
        data = value.encode()
    except UnicodeEncodeError:
        raise MismatchError("holds a lone surrogate, which is not Unicode") from None
    return VARINTS[len(data)] + data


def _text(value: Any) -> str:
    """Return a value that `string` accepts."""
    string(value)
    return str(value)


def integer(bits: int, value: object) -> int:
    """Return a whole number that fits in `bits`."""
    if type(value) is Decimal:
        if value != value.to_integral_value():
            raise MismatchError("has a fraction, but must be an integer")
        value = int(value) if not value or value.adjusted() < _INT64_DIGITS else 1 << bits
    if type(value) is not int:
        raise MismatchError.of_type(value, "an integer")
    if not -(1 << bits - 1) <= value < 1 << bits - 1:
        raise MismatchError(f"does not fit in {bits} bits")
    return value


def _varint(bits: int, value: object) -> bytes:
    return VARINTS[integer(bits, value)]


def ieee_bytes(kind: str, number: float) -> bytes:
    """Return the nearest ``float`` or ``double``. Raises OverflowError."""
    return _IEEE[kind].pack(number)


def _float(kind: str, value: object) -> bytes:
    """Accept a number if the nearest float has the same digits, as far as they are written."""
    if type(value) is not Decimal and type(value) is not int:
        raise MismatchError.of_type(value, "a number")
    text = str(value)
    try:
        data = _IEEE[kind].pack(float(text))
    except OverflowError:
        raise MismatchError("is too large for a float") from None
    if len(text) <= _SAFE_DIGITS[kind] and "E" not in text:
        return data
    exact = Decimal(value)
    (nearest,) = _IEEE[kind].unpack(data)
    if Decimal(repr(nearest)) != exact:
        digits = len(bytes(exact.as_tuple().digits).rstrip(b"\0"))
        if Decimal(f"{nearest:.{digits - 1}e}") != exact:
            raise MismatchError(f"would be rounded in a {kind}; use a decimal")
    return data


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
    data = unscaled.to_bytes(size or unscaled.bit_length() // 8 + 1, signed=True)
    return framed(data) if size is None else data


def _base64(value: object) -> bytes:
    text = _text(value)
    try:
        return base64.b64decode(text, validate=True)
    except ValueError:
        raise MismatchError("is not Base64") from None


def _bytes(size: int | None, value: object) -> bytes:
    data = _base64(value)
    if size is None:
        return framed(data)
    if len(data) != size:
        raise MismatchError(f"has {len(data)} bytes, not {size}")
    return data


def _big_decimal(value: object) -> bytes:
    """Convert a number, or accept the encoded bytes in Base64."""
    if type(value) is str and not _NUMBER.fullmatch(value):
        if read_big_decimal(data := _base64(value)) is None:
            raise MismatchError.of_type(value, "a decimal number")
        return framed(data)
    _, digits, exponent = _number(value).as_tuple()
    scale = integer(32, -int(exponent))
    return framed(_decimal(len(digits), scale, None, value) + VARINTS[scale])


def _symbol(symbols: Mapping[str, bytes], value: object) -> bytes:
    if (data := symbols.get(_text(value))) is None:
        raise MismatchError("is not a symbol of its enum")
    return data


def _uuid_text(value: object) -> str:
    if not _UUID.fullmatch(text := _text(value)):
        raise MismatchError("is not a UUID")
    return text


def _uuid(value: object) -> bytes:
    return framed(_uuid_text(value))


def _fixed_uuid(value: object) -> bytes:
    """Convert a UUID, or accept its bytes in Base64."""
    if _text(value).endswith("=="):
        return _bytes(16, value)
    return bytes.fromhex(_uuid_text(value).replace("-", ""))


_PRIMITIVE: dict[str, Converter] = {
    "null": _null,
    "boolean": _boolean,
    "int": partial(_varint, 32),
    "long": partial(_varint, 64),
    "float": partial(_float, "float"),
    "double": partial(_float, "double"),
    "bytes": partial(_bytes, None),
    "string": string,
}
