"""Content digests, which distinguish two events with the same id and sequence number."""

import re
from collections.abc import Mapping, Sequence
from hashlib import blake2b, sha256
from struct import Struct
from zlib import crc32

from bridge.core.model.rows import JournalRow
from bridge.envelope.headers import (
    DEFAULT_EVENT_TYPE,
    DIGEST_HEADER,
    TIME_INDEX,
    TYPE_INDEX,
    Header,
    HeaderFactory,
    ReservedHeaderError,
)
from bridge.envelope.user_headers import with_user_headers

__all__ = ["RowDigests", "content_digest", "digest_header", "stored_digests"]

_DIGEST = re.compile(rb"[0-9a-f]{24}")
_DIGESTS = Struct(">qI")


def stored_digests(value: bytes | None, headers: Mapping[str, bytes | None]) -> tuple[int, int]:
    """Return the digests of the payload and the type that the journal stores for a record.

    The payload's is the start of its SHA-256, which a database can compute. A formatted record
    carries both in a header, and yields the right one only with the value that the relay wrote.
    """
    if (given := headers.get(DIGEST_HEADER)) and _DIGEST.fullmatch(given):
        payload = int.from_bytes(bytes.fromhex(given[:16].decode()), signed=True)
        return payload ^ crc32(value or b""), int(given[16:], 16)
    return _payload_digest(value), crc32(headers.get("ce_type") or b"")


def content_digest(value: bytes | None, headers: Mapping[str, bytes | None]) -> int:
    """Return a signed 64-bit digest of the stored payload, type and time of a record's event.

    Tags and other headers are excluded, because another version may write them differently.
    """
    time = headers.get("ce_time") or headers.get("bridge_timestamp_ms") or b""
    return _combined(*stored_digests(value, headers), time)


def digest_header(stored: JournalRow, value: bytes | None) -> Header:
    """Return the header with which a formatted `value` has the digests of the raw record."""
    payload = _payload_digest(stored.payload) ^ crc32(value or b"")
    event_type = crc32((stored.event_type or DEFAULT_EVENT_TYPE).encode())
    return DIGEST_HEADER, _DIGESTS.pack(payload, event_type).hex()


class RowDigests:
    """Computes the digest that a journal row's record has or would have."""

    def __init__(self) -> None:
        self._headers = HeaderFactory("")

    def of(self, row: JournalRow) -> int | None:
        """Return the digest, or None if the row cannot be published."""
        try:
            _, _, headers, _ = self._headers.envelope(with_user_headers(row))
        except (UnicodeEncodeError, ReservedHeaderError):
            return None
        event_type = crc32(_value_at(headers, TYPE_INDEX))
        return _combined(_payload_digest(row.payload), event_type, _value_at(headers, TIME_INDEX))


def _payload_digest(payload: bytes | None) -> int:
    return 0 if payload is None else int.from_bytes(sha256(payload).digest()[:8], signed=True)


def _value_at(headers: Sequence[Header], index: int) -> bytes:
    value = headers[index][1]
    return value.encode() if isinstance(value, str) else value or b""


def _combined(payload: int, event_type: int, time: bytes) -> int:
    framed = b"%d:%d:%b" % (payload, event_type, time)
    return int.from_bytes(blake2b(framed, digest_size=8).digest(), signed=True)
