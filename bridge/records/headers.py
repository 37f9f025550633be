"""CloudEvents 1.0 headers in Kafka's binary mode. All values are UTF-8 strings.

https://github.com/cloudevents/spec/blob/v1.0.2/cloudevents/bindings/kafka-protocol-binding.md
"""

import json
from collections.abc import Iterable, Sequence
from datetime import date
from functools import lru_cache
from itertools import chain, repeat
from operator import add, attrgetter
from typing import Any, NamedTuple

from bridge.core.model.partitioners import KeyHash, java_hash
from bridge.core.model.rows import JournalRow
from bridge.records.record_bytes import VARINTS, SmallKeyCache, framed

__all__ = [
    "APPENDED_HEADER_BYTES",
    "CONTENT_TYPE_HEADER",
    "DEFAULT_EVENT_TYPE",
    "DIGEST_HEADER",
    "FORMAT_HEADER",
    "HEADER_FRAME",
    "LATE_HEADER",
    "OWN_HEADERS",
    "TRANSACTION_HEADER",
    "WRAPPING_HEADER",
    "Header",
    "HeaderFactory",
    "HeaderNameError",
    "Kind",
    "ReservedHeaderError",
    "encode_nul_values",
    "is_own_header",
    "is_reserved",
    "time_text",
]

Header = tuple[str, str | bytes | None]
"""Name and value. A value is bytes only if it holds U+0000: see `encode_nul_values`. Only format
``debezium`` writes null values.
"""

LATE_HEADER = ("bridge_late", "true")
"""Marks a record that is out of order within its entity."""

CONTENT_TYPE_HEADER = "content-type"

FORMAT_HEADER = "bridge_format"
"""Names the format of a record that may differ from the stored event; absent from raw records."""

DIGEST_HEADER = "bridge_digest"
"""Ties such a record, or a JSON null's tombstone, to its event; see `bridge.records.digest`."""

WRAPPING_HEADER = "bridge_wrapping"
"""Says where a formatted value has the payload, so that decoding needs no settings."""

OWN_HEADERS = 9
"""So many headers of a raw record precede its content type and its metadata."""

DEFAULT_EVENT_TYPE = "bridge.event"
"""The ``ce_type`` of rows without a type; CloudEvents requires one."""

HEADER_FRAME = 6
"""The maximum size of a header's two length fields, for names below 64 bytes."""

TRANSACTION_HEADER = "bridge_transaction"
"""Identifies the transaction, on the first record that it writes to each partition."""

_TRANSACTION_DIGITS = 30

APPENDED_HEADER_BYTES = 2 * HEADER_FRAME + sum(
    (len(TRANSACTION_HEADER), _TRANSACTION_DIGITS, *map(len, LATE_HEADER))
)
"""The maximum size of the headers that are added after a record's size was checked."""

_KindKey = tuple[str | None, str | None, tuple[str, ...]]

_MAX_ENTITIES = 50_000
"""Size of the cache of hashes: a hash costs as much as the rest of the envelope."""

_MAX_KINDS = 10_000
_MAX_KIND_BYTES = 2_000
_MAX_NAMES = 64
_HAS_NUL = attrgetter("has_nul")
_OWN_PREFIXES = ("ce_", "bridge_")
_OWN_ATTRIBUTES = frozenset(
    {"ce_specversion", "ce_id", "ce_source", "ce_type", "ce_subject", "ce_time"}
    | {"ce_sequence", "ce_partitionkey", "ce_tags"}
)
_DAY_MS = 86_400_000
_EPOCH_ORDINAL = date(1970, 1, 1).toordinal()
_MIN_MS = (date.min.toordinal() - _EPOCH_ORDINAL) * _DAY_MS
_MAX_MS = (date.max.toordinal() - _EPOCH_ORDINAL + 1) * _DAY_MS


class ReservedHeaderError(ValueError):
    """An event's metadata has the name of one of bridge's headers; see `with_user_headers`."""


class HeaderNameError(ReservedHeaderError):
    """An event's metadata has a name with U+0000, which the Kafka client cannot send."""


class Kind(NamedTuple):
    """The headers that events of equal type, content type and tags share.

    Attributes:
        rest: those after ``ce_partitionkey``.
        size: an upper bound for all headers, without persistence ids and metadata.
        headers: their number, without metadata.
        middle: the bytes between the values of ``ce_id`` and ``ce_subject``.
        end: `rest` in bytes.
    """

    type_header: Header
    rest: tuple[Header, ...]
    size: int
    has_nul: bool
    headers: int
    middle: bytes
    end: bytes


class HeaderParts(NamedTuple):
    """For each of some rows: its key, the key's hash, its kind, and the size of its headers.

    Attributes:
        metadata: the encoded headers of each row's metadata; empty if no row has any.
    """

    keys: list[bytes]
    hashes: list[int]
    kinds: list[Kind]
    sizes: list[int]
    metadata: list[bytes]


class _KeyHashes(dict[str, int]):
    """The partitioner's hash of each persistence id."""

    def __init__(self, key_hash: KeyHash) -> None:
        self._key_hash = key_hash

    def __missing__(self, persistence_id: str) -> int:
        if len(self) >= _MAX_ENTITIES:
            self.clear()
        self[persistence_id] = found = self._key_hash(persistence_id.encode())
        return found


class HeaderFactory:
    """Builds the headers for the rows of one journal, caching the parts that repeat."""

    def __init__(self, source: str, key_hash: KeyHash = java_hash) -> None:
        self._source = ("ce_source", source)
        self._hashes = _KeyHashes(key_hash)
        self._kinds: dict[_KindKey, Kind] = {}
        self._framed_name = lru_cache(_MAX_NAMES)(_framed_name)
        self._last_time = (0, _time_header(0))

    def envelope(self, row: JournalRow) -> tuple[bytes, int, list[Header], int]:
        """Return a row's key, its non-negative hash, its headers, and a bound on their size.

        All records of the row share them. Raises UnicodeEncodeError or ReservedHeaderError.
        """
        key, kind_key = row.persistence_id.encode(), (row.event_type, row.content_type, row.tags)
        kind = self._kinds.get(kind_key) or self._kind(kind_key)
        [headers] = self.headers((row,), (kind,))
        metadata = self._framed_metadata(row.metadata)
        if 0 in key or kind.has_nul or 0 in metadata:
            headers = encode_nul_values(headers)
        size = kind.size + 3 * len(key) + len(metadata)
        return key, self._hashes[row.persistence_id], headers, size

    def parts(self, columns: Sequence[Sequence[Any]]) -> HeaderParts | None:
        """Check and measure the headers in the columns of rows; None if a row needs `envelope`."""
        ids, _, _, tags, _, event_types, content_types, metadata, _ = columns
        try:
            keys = list(map(str.encode, ids))
            kinds = self.kinds(zip(event_types, content_types, tags, strict=True))
            encoded = list(map(self._framed_metadata, metadata)) if any(metadata) else []
        except UnicodeEncodeError, ReservedHeaderError:
            return None
        if 0 in b"".join(keys) or any(map(_HAS_NUL, kinds)):
            return None
        # The length of an empty value is a zero too.
        if 0 in b"".join(encoded) and any("\0" in value for _, value in chain(*metadata)):
            return None
        sizes = [kind[2] + 3 * len(key) for key, kind in zip(keys, kinds, strict=True)]
        sizes = list(map(add, sizes, map(len, encoded), strict=True)) if encoded else sizes
        return HeaderParts(keys, list(map(self._hashes.__getitem__, ids)), kinds, sizes, encoded)

    def kinds(self, keys: Iterable[_KindKey]) -> list[Kind]:
        """Return the kind of each event type, content type and tags. Raises UnicodeEncodeError."""
        return [self._kinds.get(key) or self._kind(key) for key in keys]

    def headers(self, rows: Sequence[JournalRow], kinds: Sequence[Kind]) -> list[list[Header]]:
        """Build the headers of rows from their `parts`; never raises, and is thread-safe."""
        found: list[list[Header]] = []
        source, (last_ms, time_header) = self._source, self._last_time
        for row, kind in zip(rows, kinds, strict=True):
            # Unpacked once: this runs for every event, and each attribute costs.
            persistence_id, number, _, _, timestamp_ms, _, _, metadata, _ = row
            if timestamp_ms != last_ms:  # the events of a transaction often share their time
                last_ms, time_header = timestamp_ms, _time_header(timestamp_ms)
            digits = str(number)
            found.append(
                [
                    _SPEC_VERSION,
                    ("ce_id", f"{persistence_id}/{digits}"),
                    source,
                    kind[0],
                    ("ce_subject", persistence_id),
                    time_header,
                    ("ce_sequence", digits.zfill(20)),
                    ("ce_partitionkey", persistence_id),
                    *kind[1],
                    *metadata,
                ]
            )
        self._last_time = (last_ms, time_header)
        return found

    def record_fields(
        self,
        rows: Sequence[JournalRow],
        keys: Sequence[bytes],
        kinds: Sequence[Kind],
        framed_metadata: Sequence[bytes] = (),
    ) -> list[bytes]:
        """Encode each row's key, payload and headers, column by column.

        The result equals that of `bridge.records.record_bytes.record_fields` for each row.

        Args:
            framed_metadata: each row's metadata, if it is encoded already.
        """
        _, numbers, payloads, _, times, _, _, metadata, _ = zip(*rows, strict=True)
        *_, counts, middles, ends = zip(*kinds, strict=True)
        sized, key_sizes = VARINTS.__getitem__, list(map(len, keys))
        framed_keys = list(map(add, map(sized, key_sizes), keys, strict=True))
        digits = list(map(b"%d".__mod__, numbers))
        columns: list[Iterable[bytes]] = [
            framed_keys,
            map(sized, map(len, payloads)),
            payloads,
            map(_BEFORE_ID.__getitem__, map(add, counts, map(len, metadata), strict=True)),
            map(_ID_SIZES.__getitem__, map(add, key_sizes, map(len, digits), strict=True)),
            *(keys, repeat(b"/"), digits, middles, framed_keys),
            map(self._framed_times(times).__getitem__, times),
            *(map(bytes.zfill, digits, repeat(20)), repeat(_PARTITION_KEY), framed_keys, ends),
        ]
        if any(metadata):
            columns.append(framed_metadata or map(self._framed_metadata, metadata))
        return list(map(b"".join, zip(*columns, strict=False)))

    def _framed_times(self, times: Iterable[int]) -> dict[int, bytes]:
        """Encode the header of each time, and what precedes the value of ``ce_sequence``."""
        found, last_second, prefix = {}, None, b""
        for timestamp_ms in dict.fromkeys(times):
            if (second := timestamp_ms // 1000) != last_second:
                text = _second_text(second)
                last_second, prefix = second, _TIME + text.encode() if text else b""
            if prefix:
                found[timestamp_ms] = prefix + _TIME_ENDS[timestamp_ms % 1000]
            else:
                found[timestamp_ms] = _framed_all(*_time_header(timestamp_ms)) + _SEQUENCE
        return found

    def _framed_metadata(self, metadata: Iterable[tuple[str, str]]) -> bytes:
        found = b""
        for name, value in metadata:
            data = value.encode()
            found += self._framed_name(name) + VARINTS[len(data)] + data
        return found

    def _kind(self, key: _KindKey) -> Kind:
        event_type, content_type, tags = key
        type_header = ("ce_type", event_type or DEFAULT_EVENT_TYPE)
        rest: tuple[tuple[str, str], ...] = (("ce_tags", json.dumps(tags, ensure_ascii=False)),)
        if content_type:
            rest = (*rest, (CONTENT_TYPE_HEADER, content_type))
        fixed = _framed_size([_SPEC_VERSION, self._source, type_header, *rest])
        middle = _framed_all(*self._source, *type_header, "ce_subject")
        has_nul = "\0" in f"{event_type}{content_type}"
        encoded = (OWN_HEADERS + bool(content_type), middle, _framed_all(*chain(*rest)))
        kind = Kind(type_header, rest, fixed + _VARIABLE_SIZE, has_nul, *encoded)
        if fixed <= _MAX_KIND_BYTES:  # lru_cache cannot skip large entries
            if len(self._kinds) >= _MAX_KINDS:
                self._kinds.clear()
            self._kinds[key] = kind
        return kind


def time_text(timestamp_ms: int) -> str | None:
    """Return a time as RFC 3339 writes it; None unless its year has four digits."""
    text = _second_text(timestamp_ms // 1000)
    return text and text + _MILLISECONDS[timestamp_ms % 1000]


def _time_header(timestamp_ms: int) -> Header:
    text = time_text(timestamp_ms)  # ce_time is optional
    return ("ce_time", text) if text else ("bridge_timestamp_ms", str(timestamp_ms))


def encode_nul_values(headers: Iterable[Header]) -> list[Header]:
    """Encode the values that hold U+0000: confluent-kafka truncates a string there, not bytes."""
    found: list[Header] = []
    for name, value in headers:
        if "\0" in name:
            raise HeaderNameError(repr(name))
        found.append((name, value.encode() if isinstance(value, str) and "\0" in value else value))
    return found


def _framed_name(name: str) -> bytes:
    """Encode the name of a metadata header; raise if it is not allowed."""
    if is_own_header(name) or name == CONTENT_TYPE_HEADER:
        raise ReservedHeaderError(name)
    if "\0" in name:
        raise HeaderNameError(repr(name))
    return framed(name)


def is_reserved(name: str) -> bool:
    """Return whether a header of this name belongs to CloudEvents or to bridge."""
    return name.lower().startswith(_OWN_PREFIXES) or name.lower() == CONTENT_TYPE_HEADER


def is_own_header(name: str) -> bool:
    """Return whether only bridge may set this header. Some CloudEvents SDKs ignore the case."""
    return name.lower() in _OWN_ATTRIBUTES or name.lower().startswith("bridge_")


@lru_cache(_MAX_KINDS)
def _second_text(second: int) -> str | None:
    if not _MIN_MS <= second * 1000 < _MAX_MS:
        return None
    day, rest = divmod(second, 86_400)
    minutes, second = divmod(rest, 60)
    hour, minute = divmod(minutes, 60)
    date_text = date.fromordinal(day + _EPOCH_ORDINAL).isoformat()
    return f"{date_text}T{hour:02d}:{minute:02d}:{second:02d}"


def _framed_size(headers: Iterable[tuple[str, str]]) -> int:
    text = [f"{name}{value}" for name, value in headers]
    return sum(len(part.encode()) + HEADER_FRAME for part in text)


def _framed_all(*values: str | bytes | None) -> bytes:
    return b"".join(map(framed, values))


_SPEC_VERSION = ("ce_specversion", "1.0")

_MILLISECONDS = tuple(f".{ms:03d}Z" for ms in range(1000))

# The constant bytes between the values that vary by row.
_BEFORE_ID = SmallKeyCache(lambda count: VARINTS[count] + _framed_all(*_SPEC_VERSION, "ce_id"))
_ID_SIZES = SmallKeyCache(lambda size: VARINTS[size + len("/")])
_TIME = framed("ce_time") + VARINTS[len("1970-01-01T00:00:00.000Z")]
_SEQUENCE = framed("ce_sequence") + VARINTS[20]
_TIME_ENDS = tuple(text.encode() + _SEQUENCE for text in _MILLISECONDS)
_PARTITION_KEY = framed("ce_partitionkey")

_VARIABLE_SIZE = sum(
    len(name) + HEADER_FRAME + length
    for name, length in (
        ("ce_id", 1 + 20),  # the slash and the sequence number
        ("ce_subject", 0),
        ("ce_partitionkey", 0),
        ("ce_time", 24),
        ("bridge_timestamp_ms", 0),  # instead of ce_time, and shorter with its value
        ("ce_sequence", 20),
    )
)
"""The size of the headers that vary by row, excluding three copies of the persistence id."""
