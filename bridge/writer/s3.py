"""`append` for journals in object storage: the same call and the same errors as on SQL databases.

An append is one object, named by its first number and written only if there is none of this name:
it is stored as a whole or not at all, and of rivals that saw the same last number one succeeds.
"""

import json
import uuid
from base64 import b64encode
from collections.abc import Callable, Sequence
from typing import Any

import structlog
from botocore.exceptions import BotoCoreError, ClientError

from bridge.errors import UnavailableError
from bridge.writer.aws_errors import APPEND_AGAIN, require_client, s3_errors
from bridge.writer.encoding import EventFields, check_append, encode_events, wall_clock_ms
from bridge.writer.errors import InvalidEventError, SequenceConflictError
from bridge.writer.events import Event
from bridge.writer.s3_keys import SIZE_UNIT, IndexEntry, append_key, entity_name
from bridge.writer.s3_objects import JournalObjects

__all__ = ["BYTES_MAX", "EVENTS_MAX", "append"]

EVENTS_MAX = SIZE_UNIT - 1
"""Of one append."""

BYTES_MAX = 8 * 1024 * 1024
"""Of one append, with payloads in Base64: a relay holds several whole objects in memory."""

_log = structlog.get_logger("bridge.s3")


def append(
    target: Any,
    persistence_id: str,
    events: Sequence[Event],
    *,
    expected_sequence_nr: int | None,
    bucket: str,
    prefix: str,
    now_ms: Callable[[], int] = wall_clock_ms,
) -> int:
    """Append events to one entity; see :func:`bridge.writer.append`.

    Args:
        target: a client of boto3, `boto3.client("s3")`.
        persistence_id, events, expected_sequence_nr, now_ms: as there.
        bucket, prefix: as in the journal's url, ``s3://bucket/prefix``.

    Returns:
        The entity's last sequence number afterwards.

    Raises:
        InvalidEventError: as there; also for more than `EVENTS_MAX` events or `BYTES_MAX` bytes.
        SequenceConflictError: as there.
        ConfigError: `target` is no such client, or no journal can have this bucket or prefix.
        UnavailableError: it is not known whether the events are stored. Call it again with the same
            `expected_sequence_nr`: if they are, that is a conflict.
        SetupError: `bridge init` has made no journal there, or a right is missing.
    """
    check_append(persistence_id, expected_sequence_nr, len(events))
    body = _body(persistence_id, encode_events(persistence_id, events, now_ms))
    require_client(target, "s3")
    objects, name = JournalObjects(target, bucket, prefix), entity_name(persistence_id)
    with s3_errors(f"append to {persistence_id!r}", APPEND_AGAIN):
        last = _last(objects, name)
        if expected_sequence_nr is not None and expected_sequence_nr != last:
            raise SequenceConflictError(persistence_id, expected=expected_sequence_nr, found=last)
        if events:
            _store(objects, persistence_id, body, last)
            _announce(objects, IndexEntry(now_ms(), name, last + len(events)))
    return last + len(events)


def _body(persistence_id: str, events: Sequence[EventFields]) -> bytes:
    """JSON, with as many spaces behind it as make its size tell the number of events."""
    document = {
        "persistence_id": persistence_id,
        "append_id": uuid.uuid4().hex,  # no rival has the same bytes, though it has the same events
        "events": [{**one, "payload": b64encode(one["payload"]).decode()} for one in events],
    }
    text = json.dumps(document, ensure_ascii=False, separators=(",", ":")).encode()
    if len(events) > EVENTS_MAX or len(text) > BYTES_MAX:
        raise InvalidEventError(
            f"append to {persistence_id!r}: {len(events)} events in {len(text)} bytes, an object "
            f"holds {EVENTS_MAX} events and {BYTES_MAX} bytes at most",
            "append fewer at once, or keep large payloads elsewhere",
            field="events",
            index=None,
        )
    return text + b" " * ((len(events) - len(text)) % SIZE_UNIT)


def _last(objects: JournalObjects, name: str) -> int:
    newest = objects.newest(name)
    if newest is None:
        objects.journal_id()  # else a mistyped prefix would take events that nobody reads
        return 0
    return newest.last


def _store(objects: JournalObjects, persistence_id: str, body: bytes, expected: int) -> None:
    name = entity_name(persistence_id)
    key = append_key(name, expected + 1)
    if objects.put(key, body):
        return
    there = objects.get(key)
    if there is None:
        what = f"append to {persistence_id!r}: another write of {objects.url(key)} is under way"
        raise UnavailableError(what, APPEND_AGAIN, code="database-unavailable")
    if there.body != body:  # else it was stored by a try whose answer was lost
        raise SequenceConflictError(persistence_id, expected=expected, found=_last(objects, name))


def _announce(objects: JournalObjects, entry: IndexEntry) -> None:
    """Tell relays of a stored append. It has succeeded whatever comes of this: sweeps find it."""
    try:
        objects.put(entry.key, b"")
    except (BotoCoreError, ClientError) as e:
        _log.warning("append_not_indexed", object=objects.url(entry.key), error=str(e))
