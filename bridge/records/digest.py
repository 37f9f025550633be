"""Content digests, which distinguish two events with the same id and sequence number."""

import re
from collections.abc import Mapping, Sequence
from hashlib import sha256
from struct import Struct
from zlib import crc32

from bridge.core.model.rows import JournalRow
from bridge.records.headers import DEFAULT_EVENT_TYPE, DIGEST_HEADER, Header

__all__ = ["digest_header", "digest_texts", "row_digests", "stored_digests"]

_DIGEST = re.compile(rb"[0-9a-f]{24}")
_DIGESTS = Struct(">qI")
_START = Struct(">q").unpack_from


def stored_digests(value: bytes | None, headers: Mapping[str, bytes | None]) -> tuple[int, int]:
    """Return the digests of the payload and the type that the journal stores for a record.

    The payload's is the start of its SHA-256, which a database can compute. A formatted record
    carries both in a header, and yields the right one only with the value that the relay wrote.
    """
    if (given := headers.get(DIGEST_HEADER)) and _DIGEST.fullmatch(given):
        payload = int.from_bytes(bytes.fromhex(given[:16].decode()), signed=True)
        return payload ^ crc32(value or b""), int(given[16:], 16)
    return _payload_digest(value), crc32(headers.get("ce_type") or b"")


def row_digests(row: JournalRow) -> tuple[int, int]:
    """Return the `stored_digests` that a row's records have."""
    return _payload_digest(row.payload), _type_digest(row.event_type)


def digest_header(stored: JournalRow, value: bytes | None) -> Header:
    """Return the header with which a formatted `value` has the digests of the raw record."""
    [text] = digest_texts([stored.payload], [stored.event_type], [value])
    return DIGEST_HEADER, text


def digest_texts(
    payloads: Sequence[bytes | None],
    event_types: Sequence[str | None],
    values: Sequence[bytes | None],
) -> list[str]:
    """Return the value of `digest_header` for each row of a block."""
    type_digests = {name: _type_digest(name) for name in set(event_types)}
    return [
        _DIGESTS.pack(_payload_digest(payload) ^ crc32(value or b""), type_digests[name]).hex()
        for payload, name, value in zip(payloads, event_types, values, strict=True)
    ]


def _type_digest(event_type: str | None) -> int:
    return crc32((event_type or DEFAULT_EVENT_TYPE).encode("utf-8", "surrogatepass"))


def _payload_digest(payload: bytes | None) -> int:
    return 0 if payload is None else int(_START(sha256(payload).digest())[0])
