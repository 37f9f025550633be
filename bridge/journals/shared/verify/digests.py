"""Digests by which a row is compared with its records.

The payload's digest is the start of its SHA-256, so that a database can compute it and keep the
payload. Type and time are separate, because not every layout stores them.
"""

from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from hashlib import sha256
from typing import NamedTuple
from zlib import crc32

from bridge.layouts import Layout
from bridge.layouts.zones import offset_ms
from bridge.records.digest import stored_digests
from bridge.records.headers import DEFAULT_EVENT_TYPE

__all__ = [
    "MAX_TEXT_BYTES",
    "RecordContent",
    "RowContent",
    "payload_digest",
    "record_content",
    "row_content",
]

MAX_TEXT_BYTES = 65_536
"""Longer tags or types are not fetched: thousands of rows are in memory together."""

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_MILLISECOND = timedelta(milliseconds=1)
_INT64 = range(-(2**63), 2**63)

RecordContent = tuple[int, int, int | None]
"""Digests of payload and type, and the time in ms; None if the record has no valid one."""


class RowContent(NamedTuple):
    """The content that a row's records must have.

    Attributes:
        payload, event_type: digests. The type is None if it is part of the payload.
        time_ms: None if the layout stores no time.
        shift_ms: a record's time may be this much later: it was rounded up, or read as UTC.
    """

    payload: int
    event_type: int | None
    time_ms: int | None
    shift_ms: int


def payload_digest(payload: bytes | None) -> bytes:
    """Return the SHA-256 of a payload; no bytes for NULL, which matches no raw record."""
    return b"" if payload is None else sha256(payload).digest()


def row_content(
    layout: Layout, digest: bytes | None, event_type: str | None, time_ms: object
) -> RowContent | None:
    """Return the content of a row; None if a part of it could not be read.

    Args:
        digest: at least 8 bytes of `payload_digest`; None if the payload was not read.
    """
    if digest is None:
        return None
    payload = int.from_bytes(digest[:8], signed=True)
    kind = None
    if not layout.typed_payload:
        kind = crc32((event_type or DEFAULT_EVENT_TYPE).encode("utf-8", "surrogatepass"))
    if layout.timestamp is None:
        return RowContent(payload, kind, None, 0)
    if not isinstance(time_ms, int) or int(time_ms) not in _INT64:
        return None
    shift_ms = offset_ms(layout.timezone, time_ms) or int(layout.time_format != "ms")
    return RowContent(payload, kind, int(time_ms), shift_ms)


def record_content(value: bytes | None, headers: Mapping[str, bytes | None]) -> RecordContent:
    """Return the content of a record."""
    payload, event_type = stored_digests(value, headers)
    return payload, event_type, _time_ms(headers)


def _time_ms(headers: Mapping[str, bytes | None]) -> int | None:
    try:
        if text := headers.get("ce_time"):
            return _iso_time_ms(text)
        time_ms = int(headers.get("bridge_timestamp_ms") or b"")
    except TypeError, ValueError:
        return None
    return time_ms if time_ms in _INT64 else None


@lru_cache(1)  # the events of one transaction usually share their time
def _iso_time_ms(text: bytes) -> int:
    return (datetime.fromisoformat(text.decode()) - _EPOCH) // _MILLISECOND
