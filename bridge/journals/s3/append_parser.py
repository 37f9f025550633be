"""Parse the object that one append has written into events."""

from base64 import b64decode
from typing import Annotated

from pydantic import BaseModel, Field, ValidationError

from bridge.core.model.rows import JournalRow
from bridge.logs import get_logger
from bridge.writer.events import BIGINT_MAX, BIGINT_MIN
from bridge.writer.s3.keys import SIZE_UNIT, append_key, entity_name, persistence_id_of
from bridge.writer.s3.objects import JournalObjects

__all__ = ["read_append"]

_log = get_logger("bridge.s3")


class _Event(BaseModel, strict=True):
    event_type: str
    content_type: str
    payload: str | None
    tags: tuple[str, ...]
    metadata: dict[str, str]
    timestamp_ms: Annotated[int, Field(ge=BIGINT_MIN, le=BIGINT_MAX)]


class _Append(BaseModel, strict=True):
    persistence_id: str
    events: Annotated[list[_Event], Field(min_length=1)]


def read_append(objects: JournalObjects, name: str, first: int) -> list[JournalRow] | None:
    """Return the events of an entity's append that starts at `first`; none if it does not exist.

    Returns None, and logs why, if the object is not a valid append.
    """
    key = append_key(name, first)
    found = objects.get(key)
    try:
        return [] if found is None else _rows(found.body, name, first)
    except ValidationError as e:
        fault = e.errors()[0]  # the error's own text quotes the object
        why = f"{'.'.join(map(str, fault['loc'])) or 'content'}: {fault['msg']}"
    except ValueError as e:
        why = str(e)
    entity = persistence_id_of(name) or name
    _log.error("entity_cannot_be_read", entity=entity, object=objects.url(key), error=why)
    return None


def _rows(body: bytes, name: str, first: int) -> list[JournalRow]:
    append = _Append.model_validate_json(body)
    if entity_name(append.persistence_id) != name:
        raise ValueError(f"it has events of another entity, {append.persistence_id!r}")
    if len(append.events) != len(body) % SIZE_UNIT:
        raise ValueError(f"its size, {len(body)}, does not encode {len(append.events)} events")
    return [
        JournalRow(
            append.persistence_id,
            number,
            None if event.payload is None else b64decode(event.payload, validate=True),
            tuple(dict.fromkeys(event.tags)),
            event.timestamp_ms,
            event.event_type,
            event.content_type,
            tuple(sorted(event.metadata.items())),
            (),
        )
        for number, event in enumerate(append.events, first)
    ]
