"""`records.unwrap`: take actor-ts's wrapping off a payload."""

import base64
from collections.abc import Callable
from decimal import Decimal
from typing import Any

from bridge.core.model.rows import JournalRow
from bridge.errors import shortened
from bridge.records.formats.base import UnencodableError
from bridge.records.formats.exact_json import parse_json, write_json

__all__ = ["unwrap"]

VERSION_HEADER = "event_version"
"""The version of an adapted event. It is not reserved, so projections find it in the metadata."""

_JSON_SERIALIZER = 1
_CONTENT_TYPES = {2: "application/cbor", 3: "application/x-www-form-urlencoded"}
_NUMBERS = {"nan": "NaN", "infinity": "Infinity", "-infinity": "-Infinity", "-0": Decimal("-0.0")}


def unwrap(row: JournalRow) -> JournalRow:
    """Return the row with the application's own event as its payload. Implements `RowTransform`."""
    payload = row.payload
    if payload is None or b'"_' not in payload:  # every wrapper has such a name
        return row
    try:
        return _unwrapped(row, parse_json(payload))
    except (ValueError, TypeError, KeyError) as e:
        why = f"its payload cannot be unwrapped ({type(e).__name__}: {shortened(str(e))})"
        raise UnencodableError(why) from e


def _unwrapped(row: JournalRow, stored: Any) -> JournalRow:
    match stored:
        case {"__serialized__": {"id": int(serializer), "data": str(data)}} if len(stored) == 1:
            payload = base64.b64decode(data, validate=True)
            if serializer != _JSON_SERIALIZER:
                content_type = _CONTENT_TYPES.get(serializer, "application/octet-stream")
                return row._replace(payload=payload, content_type=content_type)
            stored = parse_json(payload)
    match stored:
        case {"_v": int() | Decimal() as version, "_t": str(manifest), "_e": event}:
            metadata = tuple(sorted([*row.metadata, (VERSION_HEADER, str(version))]))
            row, stored = row._replace(event_type=manifest or None, metadata=metadata), event
    return row._replace(payload=write_json(_plain(stored)))


def _plain(value: Any) -> Any:
    """Replace the marker objects in a JSON value by plain JSON."""
    if isinstance(value, list):
        return [_plain(item) for item in value]
    if not isinstance(value, dict):
        return value
    if len(value) == 1:
        ((name, body),) = value.items()
        if name in _MARKERS:
            return _MARKERS[name](body)
    return _members(value)


def _members(value: Any) -> dict[str, Any]:
    return {name: _plain(item) for name, item in dict(value).items()}


def _map(entries: Any) -> Any:
    """Return an object if all keys are strings, and otherwise an array of [key, value]."""
    pairs = [[_plain(key), _plain(item)] for key, item in entries]
    return dict(pairs) if all(isinstance(key, str) for key, _ in entries) else pairs


_MARKERS: dict[str, Callable[[Any], Any]] = {
    "__bidirectionalmap__": _map,
    "__bidirectionalmultimap__": _map,
    "__bigint__": int,
    "__bytes__": _plain,
    "__date__": _plain,
    "__error__": _members,
    "__literal__": _members,  # an object of the application's that looks like a marker
    "__map__": _map,
    "__number__": _NUMBERS.__getitem__,
    "__regexp__": _members,
    "__set__": _plain,
    "__typedarray__": _members,
    "__undefined__": lambda _: None,
    "__url__": _plain,
}
