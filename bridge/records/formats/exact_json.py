"""Read and write JSON without changing a number.

The standard library reads, because simplejson accepts a byte order mark, which is not JSON.
"""

import base64
import json
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from decimal import Decimal
from itertools import repeat
from operator import itemgetter
from typing import Any, NoReturn

import msgspec
import simplejson

from bridge.errors import shortened

__all__ = [
    "JsonNumber",
    "are_json",
    "is_deeper_than",
    "is_json",
    "json_text",
    "parse_json",
    "parse_verbatim",
    "write_json",
]


@dataclass(unsafe_hash=True)  # a frozen one takes longer to create
class JsonNumber(simplejson.RawJSON):
    """A number as its JSON has it: 1e3 and 1.10 keep their spelling."""

    encoded_json: str

    def __str__(self) -> str:
        return self.encoded_json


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
_QUICK = msgspec.json.Decoder(float_hook=Decimal)
_SYNTAX = json.JSONDecoder(parse_float=len, parse_int=len, parse_constant=_refuse_constant)
_VERBATIM = json.JSONDecoder(
    parse_float=JsonNumber, parse_int=JsonNumber, parse_constant=_refuse_constant
)
_WRITER = simplejson.JSONEncoder(
    ensure_ascii=False,
    separators=(",", ":"),
    use_decimal=True,
    allow_nan=True,  # Avro has such floats
    encoding=None,  # type: ignore[arg-type]  # documented: bytes then go to `default`
    default=lambda data: base64.b64encode(data).decode(),
)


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
    except ValueError, RecursionError:
        return False
    return True


def are_json(documents: Sequence[bytes]) -> bool:
    """Return whether `is_json` holds for all; faster if none has white space around it."""
    scan: Any = _SYNTAX.scan_once  # type: ignore[attr-defined]
    with suppress(ValueError, RecursionError):
        texts = list(map(bytes.decode, documents))
        # Where no value starts, StopIteration ends this list early.
        ends = list(map(itemgetter(1), map(scan, texts, repeat(0))))
        if ends == list(map(len, texts)):
            return True
    return all(map(is_json, documents))


def parse_json(data: bytes) -> Any:
    """Parse JSON, with a `Decimal` for each number that has a fraction or an exponent.

    Raises:
        ValueError: it is not JSON, or parsing would drop a member whose name occurs twice.
    """
    # msgspec is three times as fast, but silently drops such a member, and so a colon. It also
    # refuses lone surrogates. So the standard library decides about any doubtful document.
    with suppress(ValueError, ArithmeticError, RecursionError):
        document = _QUICK.decode(data)
        may_hide_colon = b"\\u003" in data
        if not may_hide_colon and msgspec.json.encode(document).count(b":") == data.count(b":"):
            return document
    try:
        return _decode(_EXACT, data)
    except ArithmeticError:
        raise ValueError("a number's exponent is out of range") from None


def parse_verbatim(text: str) -> Any:
    """Parse JSON, with a `JsonNumber` for each number. Raises ValueError."""
    return _VERBATIM.decode(text)


def write_json(value: object) -> bytes:
    """Write what `parse_json` or an Avro reader returns; bytes as Base64."""
    # A lone surrogate can only be inside a string, where its escape is valid JSON.
    return json_text(value).encode("utf-8", "backslashreplace")


def json_text(value: object) -> str:
    """Like `write_json`, but return a string, and also write a `JsonNumber`."""
    return _WRITER.encode(value)


def is_deeper_than(levels: int, document: Any) -> bool:
    """Return whether a parsed document has more levels, without a recursion."""
    level: list[Any] = [[document]]
    for _ in range(levels + 1):
        inner = (item for items in level for item in items if type(item) in (dict, list))
        level = [item.values() if type(item) is dict else item for item in inner]
        if not level:
            return False
    return True
