"""`append` for object storage, with the same arguments and errors as for SQL databases.

An append is one object, named after its first sequence number and written only if that key is free.
So it is atomic, and of concurrent writers that saw the same head only one succeeds.
"""

import json
import uuid
from base64 import b64encode
from collections.abc import Callable, Sequence
from typing import Any

from botocore.exceptions import BotoCoreError, ClientError

from bridge import span_hooks
from bridge.clock import wall_clock_ms
from bridge.core.plurals import count_of
from bridge.errors import UnavailableError
from bridge.logs import get_logger
from bridge.writer.aws_errors import APPEND_AGAIN, require_client, s3_errors
from bridge.writer.encoding import EventFields, check_append, encode_events
from bridge.writer.errors import InvalidEventError, SequenceConflictError
from bridge.writer.events import Event
from bridge.writer.s3.keys import SIZE_UNIT, IndexEntry, append_key, entity_name
from bridge.writer.s3.objects import JournalObjects

__all__ = ["BYTES_MAX", "EVENTS_MAX", "append"]

EVENTS_MAX = SIZE_UNIT - 1
"""Events per append."""

BYTES_MAX = 8 * 1024 * 1024
"""Bytes per append, with payloads in Base64: a relay holds several whole objects in memory."""

_log = get_logger("bridge.s3")


def append(
    target: Any,
    persistence_id: str | int | uuid.UUID,
    events: Sequence[Event],
    *,
    expected_sequence_nr: int | None,
    bucket: str,
    prefix: str,
    now_ms: Callable[[], int] = wall_clock_ms,
) -> int:
    """Append events to one entity; see :func:`bridge.writer.append` for the common arguments.

    Args:
        target: `boto3.client("s3")`.
        bucket, prefix: as in the journal's URL, ``s3://bucket/prefix``.

    Returns:
        The entity's new last sequence number.

    Raises:
        InvalidEventError: as for SQL databases, and for more than `EVENTS_MAX` events or
            `BYTES_MAX` bytes.
        SequenceConflictError: as for SQL databases.
        ConfigError: `target` is not such a client, or the bucket or prefix is invalid.
        UnavailableError: the outcome is unknown. Retry with the same `expected_sequence_nr`: if the
            events were stored, that raises a conflict.
        SetupError: `bridge init` has not created a journal there, or a permission is missing.
    """
    persistence_id = check_append(persistence_id, expected_sequence_nr, len(events))
    encoded = encode_events(persistence_id, events, now_ms)
    with span_hooks.append(persistence_id, encoded):
        body = _body(persistence_id, encoded)
        require_client(target, "s3")
        objects, name = JournalObjects(target, bucket, prefix), entity_name(persistence_id)
        with s3_errors(f"append to {persistence_id!r}", APPEND_AGAIN):
            last = _last(objects, name)
            if expected_sequence_nr is not None and expected_sequence_nr != last:
                raise SequenceConflictError(
                    persistence_id, expected=expected_sequence_nr, found=last
                )
            if events:
                _store(objects, persistence_id, body, last)
                _announce(objects, IndexEntry(now_ms(), name, last + len(events)))
    return last + len(events)


def _body(persistence_id: str, events: Sequence[EventFields]) -> bytes:
    """Return the JSON, padded with spaces so that its size encodes the number of events."""
    document = {
        "persistence_id": persistence_id,
        "append_id": uuid.uuid4().hex,  # makes the bytes unique, even for equal events
        "events": [{**event, "payload": b64encode(event["payload"]).decode()} for event in events],
    }
    text = json.dumps(document, ensure_ascii=False, separators=(",", ":")).encode()
    if len(events) > EVENTS_MAX or len(text) > BYTES_MAX:
        counted = count_of(len(events), "event")
        raise InvalidEventError(
            f"append to {persistence_id!r}: {counted} in {len(text)} bytes, an object holds "
            f"{EVENTS_MAX} events and {BYTES_MAX} bytes at most",
            "append fewer at once, or keep large payloads elsewhere",
            field="events",
            index=None,
        )
    return text + b" " * ((len(events) - len(text)) % SIZE_UNIT)


def _last(objects: JournalObjects, name: str) -> int:
    newest = objects.newest(name)
    if newest is None:
        objects.journal_id()  # else a mistyped prefix would accept events that no relay reads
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
    if there.body != body:  # else an earlier attempt stored it and its response was lost
        raise SequenceConflictError(persistence_id, expected=expected, found=_last(objects, name))


def _announce(objects: JournalObjects, entry: IndexEntry) -> None:
    """Write the index entry, best effort: without it, a sweep still finds the append."""
    try:
        objects.put(entry.key, b"")
    except (BotoCoreError, ClientError) as e:
        _log.warning("append_not_indexed", object=objects.url(entry.key), error=str(e))
