"""Limits for a single event, and stand-in ids for events that have no usable key."""

import hashlib
from dataclasses import dataclass

__all__ = ["MAX_ID_BYTES", "STAND_IN_PREFIX", "EventLimits", "stand_in_id"]

MAX_ID_BYTES = 2_048
"""Longest persistence id, in UTF-8. It must fit an index entry, a cursor and a dead letter.

Not configurable, because triggers contain it.
"""

STAND_IN_PREFIX = "bridge-invalid-key:"
"""Starts the id under which an event is parked if its own id or sequence number is unusable."""


def stand_in_id(unique: bytes | memoryview) -> str:
    """Return a stand-in id: the prefix and a SHA-256 in hex, which SQL can compute as well."""
    return STAND_IN_PREFIX + hashlib.sha256(unique).hexdigest()


@dataclass(frozen=True, slots=True)
class EventLimits:
    """An event over one of these limits is parked.

    Attributes:
        payload_bytes: size of the payload as stored.
        metadata_bytes: size of tags, event type, content type and metadata together, as stored.
            Only readers of SQL databases apply it.
        tags: number of tags.
    """

    payload_bytes: int = 33_554_432
    metadata_bytes: int = 1_048_576
    tags: int = 100

    def size_problem(self, payload_bytes: int, metadata_bytes: int) -> str | None:
        """Name the limit that these sizes exceed; None if they exceed neither."""
        if payload_bytes > self.payload_bytes:
            limit = f"relay.max_payload_bytes={self.payload_bytes}"
            return f"its payload of {payload_bytes} bytes exceeds {limit}"
        if metadata_bytes > self.metadata_bytes:
            limit = f"relay.max_metadata_bytes={self.metadata_bytes}"
            return f"its tags, type and metadata of {metadata_bytes} bytes exceed {limit}"
        return None
