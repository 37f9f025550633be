"""Content digests, which distinguish two events with the same id and sequence number."""

import re
from collections.abc import Mapping, Sequence
from hashlib import blake2b
from zlib import crc32

from bridge.core.model.rows import JournalRow
from bridge.envelope.headers import (
    DIGEST_HEADER,
    TIME_INDEX,
    TYPE_INDEX,
    Header,
    HeaderFactory,
    ReservedHeaderError,
)
from bridge.envelope.outbound import OutboundRecord

__all__ = ["RowDigests", "content_digest", "digest_header"]

_DIGEST = re.compile(rb"[0-9a-f]{16}")


def content_digest(value: bytes | None, headers: Mapping[str, bytes | None]) -> int:
    """Return a signed 64-bit digest of a record's payload, type and time.

    Tags and other headers are excluded, because another version may write them differently. For a
    formatted record, it is the digest of the stored event, provided that the value is the one that
    the relay wrote.
    """
    if (given := headers.get(DIGEST_HEADER)) and _DIGEST.fullmatch(given):
        return int.from_bytes(bytes.fromhex(given.decode()), signed=True) ^ crc32(value or b"")
    event_type = headers.get("ce_type") or b""
    time = headers.get("ce_time") or headers.get("bridge_timestamp_ms") or b""
    return _digest(value or b"", event_type, time)


def digest_header(raw: OutboundRecord, value: bytes | None) -> Header:
    """Return the header with which a formatted `value` has the content digest of its raw record."""
    digest = _raw_digest(raw.value, raw.headers) ^ crc32(value or b"")
    return DIGEST_HEADER, digest.to_bytes(8, signed=True).hex()


class RowDigests:
    """Computes the digest that a journal row's record has or would have."""

    def __init__(self) -> None:
        self._headers = HeaderFactory("")

    def of(self, row: JournalRow) -> int | None:
        """Return the digest, or None if the row cannot be published."""
        try:
            _, _, headers, _ = self._headers.envelope(row)
        except (UnicodeEncodeError, ReservedHeaderError):
            return None
        return _raw_digest(row.payload, headers)


def _raw_digest(payload: bytes | None, headers: Sequence[Header]) -> int:
    kind, time = headers[TYPE_INDEX][1], headers[TIME_INDEX][1]
    return _digest(
        payload or b"",
        kind.encode() if isinstance(kind, str) else kind or b"",
        time.encode() if isinstance(time, str) else time or b"",
    )


def _digest(payload: bytes, event_type: bytes, time: bytes) -> int:
    framed = b"%d:%b%d:%b%b" % (len(event_type), event_type, len(time), time, payload)
    return int.from_bytes(blake2b(framed, digest_size=8).digest(), signed=True)
