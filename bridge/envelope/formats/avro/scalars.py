"""Convert JSON scalars to Avro values, refusing whatever would not be read back the same."""

import base64
import re
import struct
from collections.abc import Callable, Mapping
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from functools import partial
from typing import Any

__all__ = ["Converter", "MismatchError", "scalar_converter"]

Converter = Callable[[Any], Any]
"""Returns the Avro datum of a JSON value, or raises `MismatchError`."""

_UUID = re.compile(r"[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}")
_NUMBER = re.compile(r"-?[0-9]+(\.[0-9]+)?([eE][-+]?[0-9]{1,9})?")
_BEYOND_MICROSECONDS = re.compile(r"[.,][0-9]{6}0*[1-9]")
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_FIRST, _LAST = (limit.replace(tzinfo=UTC) - _EPOCH for limit in (datetime.min, datetime.max))
_DAY, _MS, _US = timedelta(days=1), timedelta(milliseconds=1), timedelta(microseconds=1)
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
    def of_type(cls, value: object, expected: str) -> "MismatchError":
        """Return the error for a value of the wrong JSON type."""
        return cls(f"is {_JSON_TYPES[type(value)]}, not {expected}")

    def within(self, step: str) -> "MismatchError":
        """Prepend a step to the path, and return the error."""
        self.path = step + self.path
        return self


def scalar_converter(schema: Mapping[str, Any]) -> Converter:
    """Return the converter for a primitive, fixed or enum schema.

    As Avro specifies, an unknown logical type is treated as its underlying type.
    """
    kind, logical = schema["type"], schema.get("logicalType")
    if logical == "decimal" and kind in ("bytes", "fixed"):
        return partial(_decimal, schema["precision"], schema.get("scale", 0), schema.get("size"))
    if kind == "enum":
        return partial(_symbol, frozenset(schema["symbols"]))
    if kind == "fixed":
        return partial(_bytes, schema["size"])
    return _LOGICAL.get((kind, logical)) or _PRIMITIVE[kind]


def _null(value: object) -> None:
    if value is not None:
        raise MismatchError.of_type(value, "null")


def _boolean(value: object) -> bool:
    if type(value) is not bool:
        raise MismatchError.of_type(value, "a boolean")
    return value


def _string(value: object) -> str:
    if type(value) is not str:
        raise MismatchError.of_type(value, "a string")
    if not value.isascii():
        try:
            value.encode()
        except UnicodeEncodeError:
            raise MismatchError("holds a lone surrogate, which is not Unicode") from None
    return value


def _integer(bits: int, value: object) -> int:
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


def _decimal(precision: int, scale: int, size: int | None, value: object) -> bytes:
    """Convert without `Decimal` arithmetic, which rounds to the precision of its context."""
    if type(value) is int or (type(value) is str and _NUMBER.fullmatch(value)):
        value = Decimal(value)
    if type(value) is not Decimal:
        raise MismatchError.of_type(value, "a decimal number")
    sign, digits, exponent = value.as_tuple()
    significant = bytes(digits).rstrip(b"\0")
    zeros = int(exponent) + scale + len(digits) - len(significant) if significant else 0
    if zeros < 0:
        raise MismatchError(f"has more than {scale} decimal places")
    if len(significant) + zeros > precision:
        raise MismatchError(f"has too many digits for decimal({precision}, {scale})")
    unscaled = int(Decimal((sign, tuple(significant), zeros)))
    return unscaled.to_bytes(size or unscaled.bit_length() // 8 + 1, signed=True)


def _bytes(size: int | None, value: object) -> bytes:
    text = _string(value)
    try:
        data = base64.b64decode(text, validate=True)
    except ValueError:
        raise MismatchError("is not Base64") from None
    if size is not None and len(data) != size:
        raise MismatchError(f"has {len(data)} bytes, not {size}")
    return data


def _symbol(symbols: frozenset[str], value: object) -> str:
    if (text := _string(value)) not in symbols:
        raise MismatchError("is not a symbol of its enum")
    return text


def _uuid(value: object) -> str:
    if not _UUID.fullmatch(text := _string(value)):
        raise MismatchError("is not a UUID")
    return text


def _temporal(
    parse: Callable[[str], timedelta],
    unit: timedelta,
    value: object,
    limits: tuple[timedelta, timedelta] = (_FIRST, _LAST),
) -> int:
    """Convert an ISO 8601 string, or accept the integer that Avro itself stores."""
    if type(value) is str:
        try:
            elapsed = parse(value)
        except MismatchError:
            raise
        except ValueError:
            raise MismatchError("is not in ISO 8601 format") from None
        value, rest = divmod(elapsed, unit) if not _BEYOND_MICROSECONDS.search(value) else (0, _US)
        if rest:
            raise MismatchError("is more precise than its logical type")
    units = _integer(64, value)
    if not limits[0] // unit <= units <= limits[1] // unit:
        raise MismatchError("is outside the range of its logical type")
    return units


def _instant(text: str) -> timedelta:
    if (parsed := datetime.fromisoformat(text)).tzinfo is None:
        raise MismatchError("has no time zone")
    return parsed - _EPOCH


def _local_time(text: str) -> timedelta:
    if (parsed := datetime.fromisoformat(text)).tzinfo is not None:
        raise MismatchError("has a time zone, which its logical type cannot hold")
    return parsed.replace(tzinfo=UTC) - _EPOCH


def _date(text: str) -> timedelta:
    return date.fromisoformat(text) - _EPOCH.date()


def _time_of_day(text: str) -> timedelta:
    return _local_time(f"1970-01-01T{time.fromisoformat(text).isoformat()}")


_PRIMITIVE: dict[str, Converter] = {
    "null": _null,
    "boolean": _boolean,
    "int": partial(_integer, 32),
    "long": partial(_integer, 64),
    "float": partial(_float, "float"),
    "double": partial(_float, "double"),
    "bytes": partial(_bytes, None),
    "string": _string,
}

_ONE_DAY = (timedelta(0), _DAY - _US)
_LOGICAL: dict[tuple[str, str | None], Converter] = {
    ("string", "uuid"): _uuid,
    ("int", "date"): partial(_temporal, _date, _DAY),
    ("int", "time-millis"): partial(_temporal, _time_of_day, _MS, limits=_ONE_DAY),
    ("long", "time-micros"): partial(_temporal, _time_of_day, _US, limits=_ONE_DAY),
    ("long", "timestamp-millis"): partial(_temporal, _instant, _MS),
    ("long", "timestamp-micros"): partial(_temporal, _instant, _US),
    ("long", "local-timestamp-millis"): partial(_temporal, _local_time, _MS),
    ("long", "local-timestamp-micros"): partial(_temporal, _local_time, _US),
}
