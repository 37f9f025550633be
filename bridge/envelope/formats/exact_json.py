"""Read and write JSON without changing a number."""

import base64
import json
from decimal import Decimal
from typing import Any, NoReturn

from bridge.errors import shortened

__all__ = ["is_json", "parse_json", "write_json"]


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not a JSON number")


def _unique(members: list[tuple[str, Any]]) -> dict[str, Any]:
    found = dict(members)
    if len(found) < len(members):
        seen: set[str] = set()
        for name, _ in members:
            if name in seen:
                raise ValueError(f"the name {shortened(repr(name))} occurs twice in an object")
            seen.add(name)
    return found


_EXACT = json.JSONDecoder(
    parse_float=Decimal, parse_constant=_refuse_constant, object_pairs_hook=_unique
)
_SYNTAX = json.JSONDecoder(parse_float=len, parse_int=len, parse_constant=_refuse_constant)


def _decode(decoder: json.JSONDecoder, data: bytes) -> Any:
    """Do what `decoder.decode` does, without its two regular expressions for white space."""
    text = data.decode().strip(" \t\r\n")
    value, end = decoder.raw_decode(text)
    if end < len(text):
        raise json.JSONDecodeError("Extra data", text, end)
    return value


def is_json(data: bytes) -> bool:
    """Return whether the bytes are one JSON value in UTF-8, as RFC 8259 defines it."""
    try:
        _decode(_SYNTAX, data)
    except (ValueError, RecursionError):
        return False
    return True


def parse_json(data: bytes) -> Any:
    """Parse JSON, with a `Decimal` for each number that has a fraction or an exponent.

    Raises:
        ValueError: it is not JSON, or parsing would drop a member whose name occurs twice.
    """
    try:
        return _decode(_EXACT, data)
    except ArithmeticError:
        raise ValueError("a number's exponent is out of range") from None


def write_json(value: object) -> bytes:
    """Write what `parse_json` or an Avro reader returns; bytes as Base64."""
    # A lone surrogate can only be inside a string, where its escape is valid JSON.
    return _text(value).encode("utf-8", "backslashreplace")


def _text(value: object) -> str:
    match value:
        case dict():
            members = [f"{_scalar(name)}:{_text(item)}" for name, item in value.items()]
            return "{" + ",".join(members) + "}"
        case list():
            return "[" + ",".join([_text(item) for item in value]) + "]"
        case Decimal():
            return str(value)
        case bytes():
            value = base64.b64encode(value).decode()
    return _scalar(value)


_scalar = json.JSONEncoder(ensure_ascii=False).encode
