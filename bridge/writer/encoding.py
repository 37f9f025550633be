"""Validate events and encode them as rows of `bridge_events`."""

import datetime
import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from decimal import Decimal
from enum import Enum
from typing import Any, TypedDict
from uuid import UUID

from pydantic import PydanticUserError
from pydantic_core import to_jsonable_python

from bridge.core.plurals import count_of
from bridge.writer.checks import (
    FaultError,
    check_bigint,
    check_metadata_key,
    check_name,
    check_text,
)
from bridge.writer.errors import InvalidEventError
from bridge.writer.events import BIGINT_MAX, NAME_MAX_CHARACTERS, TAGS_MAX, Event, is_model_class
from bridge.writer.lazy_strings import is_lazy_string
from bridge.writer.losses import first_loss
from bridge.writer.models import codec_of

__all__ = ["EventFields", "EventRow", "check_append", "check_id", "encode_events", "json_text"]

_KEY_HINT = "convert the keys with str(); of an Enum, take the value"
_LOSS_HINT = (
    "change the model as Writing events says; if the loss is intended, give Event a `type`, and as "
    'its payload pydantic.TypeAdapter(type(model)).dump_python(model, mode="json", by_alias=True)'
)


class EventFields(TypedDict):
    """The columns of a row that do not depend on its sequence number."""

    event_type: str
    content_type: str
    payload: bytes
    tags: list[str]
    metadata: dict[str, str]
    timestamp_ms: int


class EventRow(EventFields):
    """The columns that a writer supplies; the server adds the rest."""

    persistence_id: str
    sequence_nr: int


def json_text(value: object) -> str:
    """Return tags or metadata as a text column stores them."""
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"))


@contextmanager
def _located(where: str, index: int | None) -> Iterator[None]:
    try:
        yield
    except FaultError as fault:
        raise InvalidEventError(
            f"{where}: {fault.why}", fault.hint, field=fault.field, index=index
        ) from fault.__cause__


def check_id(call: str, persistence_id: object) -> str:
    """Return a persistence id as it is stored. Raises InvalidEventError, which names `call`."""
    with _located(call, None):
        return check_name("persistence_id", "persistence id", _id_string(persistence_id))


def _id_string(given: object) -> str:
    if isinstance(given, str):
        return given
    if isinstance(given, UUID):
        return str(given)
    if not isinstance(given, int) or isinstance(given, bool):
        why = f"persistence id is {type(given).__name__}, not str, int or UUID"
        raise FaultError("persistence_id", why)
    if abs(given) >= 10**NAME_MAX_CHARACTERS:  # `str` has a limit too
        raise FaultError("persistence_id", f"persistence id has over {NAME_MAX_CHARACTERS} digits")
    return str(int(given))


def check_append(persistence_id: object, expected: object, count: int) -> str:
    """Validate the arguments of an append of `count` events, and return the id as it is stored.

    Raises:
        InvalidEventError: the persistence id or the expected sequence number is invalid.
    """
    stored_id = check_id("append", persistence_id)
    if expected is not None:
        with _located(f"append to {stored_id!r}", None):
            number = check_bigint("expected_sequence_nr", expected, minimum=0)
            if number > BIGINT_MAX - count:
                events = count_of(count, "more event")
                raise FaultError(
                    "expected_sequence_nr",
                    f"{events} after {number} would exceed the largest sequence number",
                )
    return stored_id


def encode_events(
    persistence_id: str, events: Sequence[Event], now_ms: Callable[[], int]
) -> list[EventFields]:
    """Return each event's columns, except the persistence id and sequence number.

    The clock is read once, so that events appended together get the same timestamp.

    Raises:
        InvalidEventError: names the first invalid event and the reason.
    """
    append_ms = now_ms()
    encoded = []
    for index, event in enumerate(events):
        if not isinstance(event, Event):
            raise InvalidEventError(
                f"event {index} of append to {persistence_id!r} is "
                f"{type(event).__name__}, not Event",
                "pass a list of bridge.writer.Event; a model goes into Event(payload=…)",
                field="events",
                index=index,
            )
        where = f"event {index} ({event.type!r:.80}) of append to {persistence_id!r}"
        with _located(where, index):
            encoded.append(_encode(event, append_ms))
    return encoded


def _encode(event: Event, append_ms: int) -> EventFields:
    if event.type == "":
        raise FaultError("type", "event type is empty", "give Event(type=…)")
    event_type = check_name("type", "event type", event.type)
    payload, default_content_type = _payload(event.payload)
    return {
        "event_type": event_type,
        "content_type": _content_type(event.content_type, default_content_type),
        "payload": payload,
        "tags": _tags(event.tags),
        "metadata": _metadata(event.metadata),
        "timestamp_ms": check_bigint(
            "timestamp_ms", append_ms if event.timestamp_ms is None else event.timestamp_ms
        ),
    }


def _payload(payload: object) -> tuple[bytes, str]:
    match payload:
        case dict():
            return _json(payload), "application/json"
        case bytes():
            return payload, "application/octet-stream"
        case str():
            return _utf8(payload), "text/plain;charset=utf-8"
    if is_model_class(type(payload)):
        return _model_json(payload), "application/json"
    if isinstance(payload, Mapping):
        _require_single_values(payload)
        return _json(dict(payload)), "application/json"
    if is_lazy_string(payload):
        return _payload(str(payload))
    hint = (
        "pass a dict, pydantic model or dataclass (stored as JSON), bytes, or a str (stored as "
        "UTF-8)"
    )
    if payload is None:  # it may be a mistake, so it deletes nothing
        hint += "; to delete the key in a compacted topic, append Event.tombstone(type=…, tags=…)"
    raise FaultError("payload", f"payload is {type(payload).__name__}", hint)


def _model_json(payload: object) -> bytes:
    """Return a model as JSON, unless a typed handler would get other values."""
    model: type = type(payload)
    _load_expired(payload)
    try:
        values = codec_of(model).dump(payload)
    except (ValueError, RecursionError, PydanticUserError) as error:
        # Not chained: pydantic's message quotes the payload.
        raise FaultError(
            "payload",
            f"pydantic cannot write this {model.__name__} as JSON ({type(error).__name__})",
            "give each field a value of its declared type, and a type that pydantic can serialize",
        ) from None
    encoded = _json(values)
    if loss := first_loss(payload, values):
        raise FaultError("payload", f"this {model.__name__} would lose a value: {loss}", _LOSS_HINT)
    return encoded


def _load_expired(payload: object) -> None:
    """Reload an ORM object that a commit has emptied. pydantic would write it as `{}`."""
    state = getattr(payload, "_sa_instance_state", None)
    if state is None or not state.expired:
        return
    try:
        for name in state.mapper.column_attrs.keys():  # noqa: SIM118 - it iterates over values
            getattr(payload, name)
    except Exception as error:
        raise FaultError(
            "payload",
            f"this {type(payload).__name__} has expired, and cannot be loaded again",
            "append it before the session's commit, or call the session's refresh() first",
        ) from error


def _utf8(text: str) -> bytes:
    try:
        return text.encode()
    except UnicodeEncodeError:
        # Not chained: the encoding error would carry the payload into logs.
        raise FaultError(
            "payload", "payload contains a lone surrogate, which UTF-8 cannot express"
        ) from None


def _json(payload: object) -> bytes:
    try:
        text = json.dumps(
            payload,
            ensure_ascii=False,
            allow_nan=False,
            separators=(",", ":"),
            default=_json_string,
        )
    except (TypeError, ValueError, RecursionError) as error:
        if str(error).startswith("keys must be"):  # it goes on to list types that are refused too
            why = f"payload has a key of type {str(error).rpartition(' ')[2]}, not str"
            raise FaultError("payload", why, _KEY_HINT) from error
        raise FaultError(
            "payload",
            f"payload cannot be written as JSON: {error}",
            "convert it to JSON values first, or encode it yourself and pass bytes",
        ) from error
    _require_string_keys(payload)
    return _utf8(text)


def _json_string(value: object) -> object:
    """Write a value that JSON lacks as a model's field is written, so that a model can read it."""
    if isinstance(value, Decimal) and not value.is_finite():
        raise ValueError("a Decimal is NaN or infinite")
    if isinstance(value, UUID | Decimal | datetime.date | datetime.time | datetime.timedelta):
        return to_jsonable_python(value)
    if isinstance(value, Enum):
        return value.value
    if is_lazy_string(value):
        return str(value)
    raise TypeError(f"{type(value).__name__} is not JSON serializable")


def _require_string_keys(payload: object) -> None:
    # json writes the keys 1, 1.0, True, None as strings: {1: "a", "1": "b"} would lose a value.
    # The encoder ran before, so that there is no cycle here.
    pending: list[object] = [payload]
    while pending:
        value = pending.pop()
        if isinstance(value, dict):
            if type(value) is not dict:
                _require_single_values(value)
            for key in value:
                if not isinstance(key, str):
                    why = f"payload has a key of type {type(key).__name__}, not str"
                    raise FaultError("payload", why, _KEY_HINT)
            pending.extend(value.values())
        elif isinstance(value, list | tuple):
            pending.extend(value)


def _require_single_values(mapping: Mapping[Any, object]) -> None:
    """Refuse the form data of a web framework, of which only one value for each key is written."""
    values_of = getattr(mapping, "getlist", None) or getattr(mapping, "getall", None)
    if callable(values_of) and any(len(values_of(key)) > 1 for key in mapping):
        why = f"payload would lose a value: a key of its {type(mapping).__name__} has several"
        raise FaultError("payload", why, "pass a dict with a list for each such key")


def _content_type(content_type: object, default: str) -> str:
    if content_type is None:
        return default
    checked = check_name("content_type", "content type", content_type)
    if not (checked.isascii() and checked.isprintable()):
        raise FaultError("content_type", "content type is not printable ASCII")
    return checked


def _tags(tags: object) -> list[str]:
    # A str is a sequence of str too: tags="orders" would become six tags.
    if not isinstance(tags, list | tuple):
        raise FaultError("tags", f"tags is {type(tags).__name__}", "pass a list or tuple of str")
    unique = list(dict.fromkeys(check_name("tags", "tag", tag) for tag in tags))
    if len(unique) > TAGS_MAX:
        raise FaultError("tags", f"{len(unique)} tags, at most {TAGS_MAX} are allowed")
    return unique


def _metadata(metadata: object) -> dict[str, str]:
    if not isinstance(metadata, Mapping):
        raise FaultError("metadata", f"metadata is {type(metadata).__name__}, not a mapping")
    return {
        check_metadata_key(key): check_text("metadata", f"metadata value of {key!r:.80}", value)
        for key, value in metadata.items()
    }
