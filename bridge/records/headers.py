"""CloudEvents 1.0 headers in Kafka's binary mode. All values are UTF-8 strings.

https://github.com/cloudevents/spec/blob/v1.0.2/cloudevents/bindings/kafka-protocol-binding.md
"""

import json
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from datetime import date
from functools import lru_cache
from itertools import chain, repeat
from operator import add
from typing import Any, NamedTuple

from bridge.core.model.columns import Metadata, MetadataColumns, Rows
from bridge.core.model.rows import JournalRow
from bridge.records.record_bytes import VARINTS, SmallKeyCache, framed, framed_headers

__all__ = [
    "APPENDED_HEADER_BYTES",
    "CONTENT_TYPE_HEADER",
    "DEFAULT_EVENT_TYPE",
    "DIGEST_HEADER",
    "FORMAT_HEADER",
    "LATE_HEADER",
    "OWN_HEADERS",
    "TRANSACTION_HEADER",
    "WRAPPING_HEADER",
    "Header",
    "HeaderFactory",
    "HeaderNameError",
    "LastHeaders",
    "OwnHeaders",
    "Pick",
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

_HEADER_FRAME = 6
"""The maximum size of a header's two length fields, for names below 64 bytes."""

TRANSACTION_HEADER = "bridge_transaction"
"""Identifies the transaction, on the first record that it writes to each partition."""

_TRANSACTION_DIGITS = 30

APPENDED_HEADER_BYTES = 2 * _HEADER_FRAME + sum(
    (len(TRANSACTION_HEADER), _TRANSACTION_DIGITS, *map(len, LATE_HEADER))
)
"""The maximum size of the headers that are added after a record's size was checked."""

_KindKey = tuple[str | None, str | None, tuple[str, ...]]

Pick = Callable[[Sequence[Any]], Sequence[Any]]
"""Takes some items from a column, such as a slice of it."""

_MAX_KINDS = 10_000
_MAX_KIND_BYTES = 2_000
_MAX_NAMES = 64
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


@dataclass(frozen=True, slots=True)
class _Kind:
    """The headers that events of equal type, content type and tags share.

    Attributes:
        rest: those after ``ce_partitionkey``.
        size: an upper bound for all of `OwnHeaders`, without persistence ids.
        count: the number of all of them.
        middle: the bytes between the values of ``ce_id`` and ``ce_subject``.
        end: `rest` in bytes.
    """

    source: Header
    type_header: Header
    rest: tuple[Header, ...]
    size: int
    has_nul: bool
    count: int
    middle: bytes
    end: bytes


class OwnHeaders(NamedTuple):
    """The headers with which some records begin, by column: `OWN_HEADERS`, and any content type.

    `listed` and `framed` give the same headers, for librdkafka and for the bulk publisher.
    """

    persistence_ids: Sequence[str]
    sequence_nrs: Sequence[int]
    timestamps_ms: Sequence[int]
    kinds: Sequence[_Kind]

    @property
    def has_nul(self) -> bool:
        """Whether a type or a content type holds U+0000."""
        return any(kind.has_nul for kind in self.kinds)

    def size_bounds(self, keys: Sequence[bytes]) -> list[int]:
        """Return an upper bound of each record's headers. Three of them have its key."""
        return [kind.size + 3 * len(key) for kind, key in zip(self.kinds, keys, strict=True)]

    def listed(self, last: Iterable[Iterable[Header]]) -> list[list[Header]]:
        """Return each record's headers, followed by its item of `last`."""
        time_headers = {ms: _time_header(ms) for ms in set(self.timestamps_ms)}
        return [
            [
                _SPEC_VERSION,
                ("ce_id", f"{persistence_id}/{number}"),
                kind.source,
                kind.type_header,
                ("ce_subject", persistence_id),
                time_headers[timestamp_ms],
                ("ce_sequence", str(number).zfill(20)),
                ("ce_partitionkey", persistence_id),
                *kind.rest,
                *last_headers,
            ]
            for persistence_id, number, timestamp_ms, kind, last_headers in zip(
                *self, last, strict=True
            )
        ]

    def framed(
        self, keys: Sequence[bytes], framed_keys: Sequence[bytes], last_counts: Sequence[int]
    ) -> list[Iterable[bytes]]:
        """Return columns of bytes which, joined, give each record's header count and headers.

        Args:
            keys, framed_keys: the persistence ids in UTF-8, without and with their lengths.
            last_counts: how many headers follow these.
        """
        kinds, times = self.kinds, self.timestamps_ms
        digits = [b"%d" % number for number in self.sequence_nrs]
        return [
            [_BEFORE_ID[kind.count + more] for kind, more in zip(kinds, last_counts, strict=True)],
            [_ID_SIZES[len(key) + len(number)] for key, number in zip(keys, digits, strict=True)],
            keys,
            repeat(b"/"),
            digits,
            [kind.middle for kind in kinds],
            framed_keys,
            map(_framed_times(times).__getitem__, times),
            map(bytes.zfill, digits, repeat(20), strict=False),
            repeat(_PARTITION_KEY),
            framed_keys,
            [kind.end for kind in kinds],
        ]


class LastHeaders(NamedTuple):
    """The headers of some records that follow their `OwnHeaders`, by column.

    Attributes:
        counts: the length of each item of `lists`, which may be built only on request.
        framed: each as `framed_headers` returns it.
    """

    lists: Sequence[Sequence[Header]]
    counts: Sequence[int]
    framed: Sequence[bytes]

    @classmethod
    def of(cls, lists: Sequence[Sequence[Header]]) -> LastHeaders:
        """Encode each record's headers. Raises UnicodeEncodeError."""
        return cls(lists, list(map(len, lists)), list(map(framed_headers, lists)))

    def followed_by(self, more: LastHeaders) -> LastHeaders:
        """Append further headers to those of each record."""
        lists = [(*own, *other) for own, other in zip(self.lists, more.lists, strict=True)]
        counts = list(map(add, self.counts, more.counts, strict=True))
        return LastHeaders(lists, counts, list(map(add, self.framed, more.framed, strict=True)))


class _Kinds(dict[_KindKey, _Kind]):
    """Builds each kind at its first use. Raises UnicodeEncodeError."""

    def __init__(self, source: str) -> None:
        self._source = ("ce_source", source)

    def __missing__(self, key: _KindKey) -> _Kind:
        event_type, content_type, tags = key
        type_header = ("ce_type", event_type or DEFAULT_EVENT_TYPE)
        rest: tuple[tuple[str, str], ...] = (("ce_tags", json.dumps(tags, ensure_ascii=False)),)
        if content_type:
            rest = (*rest, (CONTENT_TYPE_HEADER, content_type))
        fixed = _framed_size([_SPEC_VERSION, self._source, type_header, *rest])
        kind = _Kind(
            self._source,
            type_header,
            rest,
            size=fixed + _VARIABLE_SIZE,
            has_nul="\0" in f"{event_type}{content_type}",
            count=OWN_HEADERS + bool(content_type),
            middle=_framed_all(*self._source, *type_header, "ce_subject"),
            end=_framed_all(*chain(*rest)),
        )
        if fixed <= _MAX_KIND_BYTES:  # lru_cache cannot skip large entries
            if len(self) >= _MAX_KINDS:
                self.clear()
            self[key] = kind
        return kind


class HeaderFactory:
    """Builds the headers for the rows of one journal, caching the parts that repeat.

    Its methods raise UnicodeEncodeError or ReservedHeaderError if any row cannot have its headers.
    """

    def __init__(self, source: str) -> None:
        self._kinds = _Kinds(source)

    def own(self, rows: Rows) -> OwnHeaders:
        """Return the headers that precede the rows' metadata."""
        keys = zip(rows.event_types, rows.content_types, rows.tags, strict=True)
        kinds = list(map(self._kinds.__getitem__, keys))
        return OwnHeaders(rows.persistence_ids, rows.sequence_nrs, rows.timestamps_ms, kinds)

    def last(self, metadata: Sequence[Metadata]) -> LastHeaders:
        """Return the headers for the metadata of some rows."""
        if not isinstance(metadata, MetadataColumns):
            framed = list(map(_framed_metadata, metadata))
            return LastHeaders(metadata, list(map(len, metadata)), framed)
        framed = [b""] * len(metadata)
        for name, values in zip(map(_framed_name, metadata.names), metadata.columns, strict=True):
            pairs = zip(framed, values, strict=True)
            framed = [before + name + VARINTS[len(value)] + value for before, value in pairs]
        return LastHeaders(metadata, [len(metadata.names)] * len(metadata), framed)

    def require_valid(self, row: JournalRow) -> None:
        """Raise unless a row's type, content type, tags and metadata can be headers."""
        self._kinds[row.event_type, row.content_type, row.tags]
        _framed_metadata(row.metadata)

    def of_row(self, row: JournalRow) -> list[Header]:
        """Return the headers of a row's raw records."""
        self.require_valid(row)
        [headers] = self.own(Rows.of([row])).listed([row.metadata])
        return encode_nul_values(headers)


def _framed_metadata(metadata: Metadata) -> bytes:
    found = b""
    for name, value in metadata:
        data = value.encode()
        found += _framed_name(name) + VARINTS[len(data)] + data
    return found


def _framed_times(times: Iterable[int]) -> dict[int, bytes]:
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


@lru_cache(_MAX_NAMES)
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
    return sum(len(part.encode()) + _HEADER_FRAME for part in text)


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
    len(name) + _HEADER_FRAME + length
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
