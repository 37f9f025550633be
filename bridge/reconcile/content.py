"""Decide whether the relay would write the record that another producer has written."""

import json
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from enum import IntFlag
from functools import lru_cache
from hashlib import blake2b
from typing import NamedTuple, Self

from confluent_kafka import Message

from bridge.admin.context import JournalContext
from bridge.config import Config
from bridge.core.model.rows import JournalRow
from bridge.kafka.canonical_content import CanonicalContent, is_trace_header
from bridge.kafka.consume.ranges import headers_of
from bridge.kafka.schema_registry.schema_ids import SchemaIds
from bridge.records.formats.transforms import TRACE_HEADERS
from bridge.records.headers import Header
from bridge.records.topic_facts import TopicFacts

__all__ = [
    "MOVES",
    "ComparedRecord",
    "ContentRules",
    "Digests",
    "Part",
    "RelayRecords",
    "digest",
    "form_of",
]

_CONNECTOR_ONLY = "__debezium."
_FORMS_CACHED = 1_000


class Part(IntFlag):
    """The differences between two records. `PARKED`: the relay would publish none."""

    KEY = 1
    PARTITION = 2
    VALUE = 4
    HEADERS = 8
    PARKED = 16


MOVES = Part.KEY | Part.PARTITION
"""With one of these differences, an entity's events lose their order."""


def digest(data: bytes | None) -> int:
    """Return a signed 64-bit digest. Null differs from empty."""
    if data is None:
        return 0
    return int.from_bytes(blake2b(data, digest_size=8).digest(), signed=True)


@lru_cache(_FORMS_CACHED)
def form_of(*header_names: str, has_key: bool) -> str:
    """Describe the parts that a record has. A form with a key sorts after those without one."""
    return json.dumps([has_key, header_names])


_parts_of = lru_cache(_FORMS_CACHED)(json.loads)


class Digests(NamedTuple):
    """The digests of a `ComparedRecord`."""

    partition: int
    key: int
    value: int | None
    headers: int | None

    def differences(self, other: Digests) -> Part:
        """Return the parts that differ."""
        return Part(
            Part.PARTITION * (self.partition != other.partition)
            + Part.KEY * (self.key != other.key)
            + Part.VALUE * (self.value != other.value)
            + Part.HEADERS * (self.headers != other.headers)
        )


class ComparedRecord(NamedTuple):
    """The parts of a record that a `ContentRules` counts. The headers are sorted by name."""

    partition: int
    key: bytes | None
    value: bytes | None
    headers: Sequence[tuple[str, bytes | None]]

    @property
    def form(self) -> str:
        """See `form_of`."""
        return form_of(*(name for name, _ in self.headers), has_key=self.key is not None)

    def digests(self) -> Digests:
        """Return the digests, which suffice for a comparison."""
        headers = digest(repr(self.headers).encode())
        return Digests(self.partition, digest(self.key), digest(self.value), headers)

    def header(self, name: str) -> list[bytes | None]:
        """Return the values of a header. Consumers get the last one."""
        return [value for other, value in self.headers if other == name]

    def differing_headers(self, other: ComparedRecord) -> list[str]:
        """Return the names of the headers that differ."""
        names = sorted({name for name, _ in (*self.headers, *other.headers)})
        return [name for name in names if self.header(name) != other.header(name)]


class ContentRules(NamedTuple):
    """The rules by which two records are equal. Further headers of the relay do no harm.

    Attributes:
        is_ignored: selects the headers that cannot be equal.
        required: the relay's headers that the other record must have too.
        canonical: None if the bytes must be equal.
    """

    is_ignored: Callable[[str], bool]
    required: Collection[str] = ()
    canonical: CanonicalContent | None = None

    @classmethod
    def of_connector(cls, config: Config, journal: str) -> Self:
        """Compare bytes, except for the connector's own headers and spans."""
        columns, records = config.journals[journal].columns, config.records_of(journal)
        spans = TRACE_HEADERS if columns and columns.trace_context else ()
        placed = records.debezium.placed_in_headers if records.format == "debezium" else ()
        return cls(
            is_ignored=lambda name: name in spans or name.startswith(_CONNECTOR_ONLY),
            required={column.name for column in placed},
        )

    @classmethod
    def of_poller(cls, config: Config, journal: str) -> Self:
        """Compare canonical forms. An empty key or header is none, and a key may be added."""
        return cls(is_trace_header, canonical=CanonicalContent(config, journal))

    def reduce(
        self, partition: int, key: bytes | None, value: bytes | None, headers: Iterable[Header]
    ) -> ComparedRecord:
        """Return the parts that count of any producer's record."""
        kept = [
            (name, text.encode() if isinstance(text, str) else text)
            for name, text in headers
            if not self.is_ignored(name)
        ]
        if canonical := self.canonical:
            key, value = key or None, canonical.value(value)
            last_values = {name: data for name, data in kept if data}
            kept = [(name, canonical.header(name, data)) for name, data in last_values.items()]
        # By name alone, so that the values of a repeated header keep their order.
        kept.sort(key=lambda header: header[0])
        return ComparedRecord(partition, key, value, kept)

    def reduce_message(self, partition: int, message: Message) -> ComparedRecord:
        """Like `reduce`, for a record that was read from a topic."""
        return self.reduce(partition, message.key(), message.value(), headers_of(message))

    def in_form(self, ours: ComparedRecord, form: str) -> ComparedRecord:
        """Return the parts of the relay's record that must equal a record of this form."""
        has_key, names = _parts_of(form)
        key = None if self.canonical and not has_key else ours.key
        headers = [(name, v) for name, v in ours.headers if name in names or name in self.required]
        return ComparedRecord(ours.partition, key, ours.value, headers)


class RelayRecords:
    """Encodes rows with the relay's own encoder.

    Args:
        schema_ids: read-only ids of the journal's schemas.
    """

    def __init__(
        self,
        context: JournalContext,
        rules: ContentRules,
        topics: Mapping[str, TopicFacts],
        schema_ids: SchemaIds | None,
    ) -> None:
        self.rules = rules
        self._topics = topics
        self._encoder = context.encoder(schema_ids, late=True)

    def record(self, row: JournalRow, topic: str, form: str | None = None) -> ComparedRecord | str:
        """Return a row's record in a topic, or why the relay would park it.

        Args:
            form: that of the record to compare it with, if that is known.

        Raises:
            BridgeError: the schema registry fails.
        """
        facts = self._topics[topic]  # another topic of the row may not exist yet
        topics = {name: self._topics.get(name, facts) for name in self._encoder.topics_of([row])}
        [encoded] = self._encoder.encode([row], topics, 0)
        for own in encoded.records:
            if own.topic == topic:
                ours = self.rules.reduce(own.partition, own.key, own.value, own.headers)
                return ours if form is None else self.rules.in_form(ours, form)
        return encoded.problem or "it has no record for this topic"
