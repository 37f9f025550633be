"""Reduce a value or a header to what a poller's record and the relay's must have in common."""

import json
import re
from contextlib import suppress
from decimal import Decimal
from typing import Any, Final

from bridge.config import Config
from bridge.config.shape import shape_of
from bridge.records.formats.exact_json import JsonNumber, parse_verbatim
from bridge.records.formats.shape_parts import EVENT_ID, EVENT_TIME, ShapePart

__all__ = ["CanonicalContent", "canonical_json", "is_trace_header"]

_MADE_UP: Final = "made up"
_NOT_JSON: Final = (ValueError, ArithmeticError, RecursionError)
_TRAILING_ZEROS: Final = re.compile(r"\.0*$|(\.[0-9]*[1-9])0+$")
_MAX_EXPONENT: Final = 400
"""A little above that of a double. A larger one would print a very long number."""

_TRACE_HEADERS: Final = re.compile(
    "(?i)traceparent|tracestate|baggage|b3|x-b3-.*|x-datadog-.*|dd-pathway-ctx.*|uber-trace-id"
    "|sentry-trace|elasticapmtraceparent|newrelic|sw8.*"
)


class CanonicalContent:
    """Equal results mean the same content.

    A poller parses and prints JSON, so spacing, the order of members and the spelling of numbers do
    not count. An id or a time that it made up cannot be reproduced, so only its presence counts.
    """

    def __init__(self, config: Config, journal: str) -> None:
        records, layout = config.records_of(journal), config.journals[journal].effective_layout
        shape = shape_of(records.value, records.headers, layout, config.source_of(journal))
        self._made_up_members = [path for path, part in shape.members.items() if _is_made_up(part)]
        self._made_up_headers = {name for name, part in shape.headers.items() if _is_made_up(part)}

    def value(self, value: bytes | None) -> bytes | None:
        """Return a value's canonical form."""
        if value is None:
            return None
        try:
            document = parse_verbatim(value.decode())
            for path in self._made_up_members:
                _mask(document, path)
            return canonical_json(document).encode()
        except _NOT_JSON:
            return value

    def header(self, name: str, value: bytes | None) -> bytes | None:
        """Return a header's canonical form."""
        return _MADE_UP.encode() if value and name in self._made_up_headers else value


def is_trace_header(name: str) -> bool:
    """Return whether a producer's tracing adds this header for its span, which no row has."""
    return bool(_TRACE_HEADERS.fullmatch(name))


def canonical_json(document: Any) -> str:
    """Print the result of `parse_verbatim` in ASCII, so that equal JSON has equal text."""
    match document:
        case dict():
            members = (f"{json.dumps(name)}:{canonical_json(document[name])}" for name in document)
            return "{" + ",".join(sorted(members)) + "}"
        case list():
            return "[" + ",".join(map(canonical_json, document)) + "]"
        case JsonNumber():
            return _canonical_number(str(document))
        case str() if document.startswith("{"):  # a payload that is embedded as a string
            with suppress(*_NOT_JSON):
                return json.dumps(canonical_json(parse_verbatim(document)))
    return json.dumps(document)


def _canonical_number(text: str) -> str:
    with suppress(ArithmeticError):
        if abs((number := Decimal(text)).adjusted()) <= _MAX_EXPONENT:
            return _TRAILING_ZEROS.sub(r"\1", f"{number:f}")
    return str(text)


def _is_made_up(part: ShapePart) -> bool:
    return part.source in (EVENT_ID, EVENT_TIME)


def _mask(document: Any, path: tuple[str, ...]) -> None:
    *parents, name = path
    for parent in parents:
        document = document.get(parent) if isinstance(document, dict) else None
    if isinstance(document, dict) and document.get(name) is not None:
        document[name] = _MADE_UP
