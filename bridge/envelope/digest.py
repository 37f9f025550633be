"""Content digests, which distinguish two events with the same id and sequence number."""

from collections.abc import Mapping
from hashlib import blake2b

from bridge.core.model.rows import JournalRow
from bridge.envelope.headers import HeaderFactory, ReservedHeaderError

__all__ = ["RowDigests", "content_digest"]


def content_digest(value: bytes | None, headers: Mapping[str, bytes | None]) -> int:
    """Return a signed 64-bit digest of a record's payload, type and time.

    Tags and other headers are excluded, because another version may write them differently.
    """
    event_type = headers.get("ce_type") or b""
    time = headers.get("ce_time") or headers.get("bridge_timestamp_ms") or b""
    return _digest(value or b"", event_type, time)


class RowDigests:
    """Computes the digest that a journal row's record has or would have."""

    def __init__(self) -> None:
        self._headers = HeaderFactory("")

    def of(self, row: JournalRow) -> int | None:
        """Return the digest, or None if the row cannot be published."""
        if row.payload is None:
            return None
        try:
            _, _, headers, _ = self._headers.envelope(row)
        except (UnicodeEncodeError, ReservedHeaderError):
            return None
        found = {name: v if isinstance(v, bytes) else v.encode() for name, v in headers}
        return content_digest(row.payload, found)


def _digest(payload: bytes, event_type: bytes, time: bytes) -> int:
    framed = b"%d:%b%d:%b%b" % (len(event_type), event_type, len(time), time, payload)
    return int.from_bytes(blake2b(framed, digest_size=8).digest(), signed=True)
