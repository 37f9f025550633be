"""Print the binary forms of numbers and times as the server does."""

import struct
import time
from decimal import Decimal

__all__ = [
    "PLAIN_DOUBLES",
    "datetime_text",
    "decimal_size",
    "decimal_text",
    "double_text",
    "scalar_text",
]

_DIGIT_BYTES = (0, 1, 1, 2, 2, 3, 3, 4, 4)
_PLAIN_DIGITS = 15  # a double with more zeros before or after the point gets an exponent

PLAIN_DOUBLES = 10.0**_PLAIN_DIGITS
"""Below this, a double that Python prints without an exponent has the same digits on the server."""


def scalar_text(type_name: str, digits: tuple[int, int], data: bytes) -> str:
    """Return a logged DECIMAL, DOUBLE, DATE, DATETIME or TIMESTAMP; the last in UTC."""
    if type_name == "DECIMAL":
        return decimal_text(data, *digits)
    if type_name == "DOUBLE":
        return double_text(*struct.unpack("<d", data))
    if type_name == "DATE":
        date = int.from_bytes(data, "little")
        return f"{date >> 9:04}-{date >> 5 & 15:02}-{date & 31:02}"
    size = 5 if type_name == "DATETIME" else 4
    whole, part = int.from_bytes(data[:size], "big"), int.from_bytes(data[size:], "big")
    if type_name == "DATETIME":
        text = datetime_text(whole & (2**39 - 1))
    elif whole or part:
        text = time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(whole))
    else:
        text = datetime_text(0)
    fraction = str(part).zfill(2 * (len(data) - size))[: digits[1]]
    return f"{text}.{fraction}" if fraction else text


def datetime_text(packed: int) -> str:
    """Return a date and a time in whole seconds from their bit fields."""
    year, month = divmod(packed >> 22, 13)
    clock = f"{packed >> 12 & 31:02}:{packed >> 6 & 63:02}:{packed & 63:02}"
    return f"{year:04}-{month:02}-{packed >> 17 & 31:02} {clock}"


def decimal_size(digits: int) -> int:
    """Return the bytes for the digits on one side of the point: four for each nine."""
    return digits // 9 * 4 + _DIGIT_BYTES[digits % 9]


def decimal_text(data: bytes, whole: int, scale: int) -> str:
    """Return a DECIMAL that has so many digits before and after the point."""
    negative = not data[0] & 0x80
    data = bytes(byte ^ (0xFF if negative else 0) for byte in (data[0] ^ 0x80, *data[1:]))
    digits, at = "", 0
    for count in filter(None, (whole % 9, *[9] * (whole // 9 + scale // 9), scale % 9)):
        size = decimal_size(count)
        digits += str(int.from_bytes(data[at : at + size], "big")).zfill(count)
        at += size
    text = "-" * negative + (digits[:whole].lstrip("0") or "0")
    return f"{text}.{digits[whole:]}" if scale else text


def double_text(value: float) -> str:
    """Return the shortest digits that identify a double."""
    text = repr(value)
    if "e" not in text and -PLAIN_DOUBLES < value < PLAIN_DOUBLES:
        return text.removesuffix(".0")
    number = Decimal(text).normalize()
    point, count = number.adjusted() + 1, len(number.as_tuple().digits)
    if point > -_PLAIN_DIGITS and (point <= _PLAIN_DIGITS or count > point):
        return f"{number:f}"
    return f"{number:e}".replace("+", "")
