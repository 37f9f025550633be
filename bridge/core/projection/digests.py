"""What a projection keeps of an entity's events, to tell a duplicate from another event.

The stored form is a header and four bytes for each event. Once it is full, all but the first
event are *forgotten*. Of those only a range of sequence numbers stays, and the latest event time,
which the events of an entity that is created again exceed.
"""

from struct import Struct
from typing import Final
from zlib import crc32

__all__ = ["UNKNOWN", "digests_of", "extended", "forgotten", "has_digest", "may_have_forgotten"]

_HEADER: Final = Struct(">qqq")
"""The forgotten numbers are above the first value and up to the second. The third is the time."""

_SINGLE: Final = Struct(">qqqI")
_DIGEST_BYTES: Final = _SINGLE.size - _HEADER.size
_FULL_BYTES: Final = _HEADER.size + 64 * _DIGEST_BYTES
_LOWEST, _HIGHEST = -(2**63), 2**63 - 1


def digests_of(sequence_nr: int, time_ms: int, event_type: str, payload: bytes) -> bytes:
    """Return the digests of one event."""
    digest = crc32(payload, crc32(f"{sequence_nr} {time_ms} {event_type}".encode()))
    return _SINGLE.pack(sequence_nr, sequence_nr, time_ms, digest or 1)  # 0 stands for none


def forgotten(latest_ms: int) -> bytes:
    """Return the digests of events of which only the latest time is known."""
    return _SINGLE.pack(_LOWEST, _HIGHEST, latest_ms, 0)


UNKNOWN: Final = forgotten(_HIGHEST)
"""The digests of events of which nothing is known."""


def extended(digests: bytes, head: int, event: bytes) -> bytes:
    """Add the digests of one event to those of the events up to sequence number `head`."""
    first, last_forgotten, latest_ms = _HEADER.unpack_from(digests)
    *_, time_ms = _HEADER.unpack_from(event)
    kept = digests[_HEADER.size :]
    if len(digests) >= _FULL_BYTES:
        kept, last_forgotten = kept[:_DIGEST_BYTES], head
    header = _HEADER.pack(first, min(last_forgotten, head), max(latest_ms, time_ms))
    return header + kept + event[_HEADER.size :]


def has_digest(digests: bytes, event: bytes) -> bool:
    """Return whether an event, given by its own digests, is among these."""
    digest = event[_HEADER.size :]
    places = range(_HEADER.size, len(digests), _DIGEST_BYTES)
    return any(digest) and any(digests.startswith(digest, place) for place in places)


def may_have_forgotten(digests: bytes, sequence_nr: int, event: bytes) -> bool:
    """Return whether an event has the number and the time of a forgotten one."""
    first, last_forgotten, latest_ms = _HEADER.unpack_from(digests)
    *_, time_ms = _HEADER.unpack_from(event)
    return bool(first < sequence_nr <= last_forgotten and time_ms <= latest_ms)
