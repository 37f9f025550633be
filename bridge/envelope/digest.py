"""What tells an event from another one with the same number: a digest of what it says and when."""

from collections.abc import Mapping
from hashlib import blake2b

from bridge.core.model.rows import JournalRow
from bridge.envelope.headers import HeaderFactory, ReservedHeaderError

__all__ = ["RowDigests", "content_digest"]


def content_digest(value: bytes | None, headers: Mapping[str, bytes | None]) -> int:
    """Digest of a record: payload, type and time of the event; 64 bits with a sign.

    Tags and further headers do not count: they may be written differently by another version.
    """
    event_type = headers.get("ce_type") or b""
    time = headers.get("ce_time") or headers.get("bridge_timestamp_ms") or b""
    return _digest(value or b"", event_type, time)


class RowDigests:
    """The digests that the records of rows have, or would have."""

    def __init__(self) -> None:
        self._headers = HeaderFactory("")

    def of(self, row: JournalRow) -> int | None:
        """The digest; None when no record of the row can exist."""
        if row.payload is None:
            return None
        try:
            _, _, headers, _ = self._headers.envelope(row)
        except (UnicodeEncodeError, ReservedHeaderError):
            return None
        found = {name: v if isinstance(v, bytes) else v.encode() for name, v in headers}
        return content_digest(row.payload, found)


def _digest(payload: bytes, event_type: bytes, time: bytes) -> int:
    said = b"%d:%b%d:%b%b" % (len(event_type), event_type, len(time), time, payload)
    return int.from_bytes(blake2b(said, digest_size=8).digest(), signed=True)
