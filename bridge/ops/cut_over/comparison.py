"""Compare the record that the relay would publish with the connector's, by digests."""

import json
from collections.abc import Collection, Iterable, Mapping, Sequence
from enum import IntFlag
from functools import lru_cache
from hashlib import blake2b
from typing import NamedTuple

from confluent_kafka import Message

from bridge.admin.context import JournalContext
from bridge.config import Config
from bridge.core.model.rows import JournalRow
from bridge.envelope.formats.transforms import TRACE_HEADERS
from bridge.envelope.headers import Header
from bridge.envelope.records import OutboundRecord, TopicFacts
from bridge.kafka.consume.ranges import headers_of
from bridge.kafka.schema_registry.schema_ids import SchemaIds

__all__ = ["ComparedRecord", "Digests", "Part", "RelayRecords", "digest", "ignored_headers"]

_CONNECTOR_ONLY = "__debezium."
_NAME_SETS_CACHED = 1_000


class Part(IntFlag):
    """The differences between two records. `PARKED`: the relay would publish none."""

    KEY = 1
    PARTITION = 2
    VALUE = 4
    HEADERS = 8
    PARKED = 16


def digest(data: bytes | None) -> int:
    """Return a signed 64-bit digest. Null differs from empty."""
    if data is None:
        return 0
    return int.from_bytes(blake2b(data, digest_size=8).digest(), signed=True)


def ignored_headers(config: Config, journal: str) -> Collection[str]:
    """Return the headers that cannot be equal: the connector puts its own spans there."""
    columns = config.journals[journal].columns
    return TRACE_HEADERS if columns and columns.trace_context else ()


class ComparedRecord(NamedTuple):
    """A record as consumers get it.

    Attributes:
        headers: those that are compared, sorted by name.
    """

    partition: int
    key: bytes | None
    value: bytes | None
    headers: Sequence[tuple[str, bytes | None]]

    @classmethod
    def of(cls, partition: int, message: Message, ignored: Collection[str]) -> "ComparedRecord":
        """Return a record of the connector."""
        headers = (
            header for header in headers_of(message) if not header[0].startswith(_CONNECTOR_ONLY)
        )
        headers = (header for header in headers if header[0] not in ignored)
        return cls(partition, message.key(), message.value(), _sorted(headers))

    def digests(self) -> "Digests":
        """Return the digests, which suffice for a comparison."""
        names = _packed(tuple(name for name, _ in self.headers))
        headers = digest(repr(self.headers).encode())
        return Digests(self.partition, digest(self.key), digest(self.value), headers, names)


class Digests(NamedTuple):
    """The digests of a `ComparedRecord`.

    Attributes:
        names: of its headers, as JSON.
    """

    partition: int
    key: int
    value: int
    headers: int
    names: str

    def differences(self, other: "Digests") -> Part:
        """Return the parts that differ."""
        return Part(
            Part.PARTITION * (self.partition != other.partition)
            + Part.KEY * (self.key != other.key)
            + Part.VALUE * (self.value != other.value)
            + Part.HEADERS * (self.headers != other.headers)
        )


class RelayRecords:
    """Encodes rows with the relay's own encoder.

    Args:
        schema_ids: read-only ids of the journal's schemas.
    """

    def __init__(
        self,
        config: Config,
        journal: str,
        topics: Mapping[str, TopicFacts],
        schema_ids: SchemaIds | None,
    ) -> None:
        records = config.records_of(journal)
        self._topics = topics
        placed = records.debezium.placed_in_headers if records.format == "debezium" else ()
        self._placed = {column.name for column in placed} - {*ignored_headers(config, journal)}
        self._encoder = JournalContext(config, journal).encoder(schema_ids, late=True)

    def content(self, row: JournalRow, topic: str, theirs: Digests) -> ComparedRecord | str:
        """Return a row's record in a topic, or why the relay would park it.

        It has the placed headers, and those that the connector's record has.

        Raises:
            BridgeError: the schema registry fails.
        """
        record = self.record(row, topic)
        if isinstance(record, str):
            return record
        names = _unpacked(theirs.names)
        headers = (
            header for header in record.headers if header[0] in names or header[0] in self._placed
        )
        return ComparedRecord(record.partition, record.key, record.value, _sorted(headers))

    def record(self, row: JournalRow, topic: str) -> OutboundRecord | str:
        """Like `content`, but return the whole record."""
        facts = self._topics[topic]  # another topic of the row may not exist yet
        topics = {name: self._topics.get(name, facts) for name in self._encoder.topics_of([row])}
        [encoded] = self._encoder.encode([row], topics, 0)
        record = next((record for record in encoded.records if record.topic == topic), None)
        return record or encoded.problem or "it has no record for this topic"


def _sorted(headers: Iterable[Header]) -> list[tuple[str, bytes | None]]:
    """Sort by name alone: of a repeated header, consumers get the last value."""
    found = [(name, v.encode() if isinstance(v, str) else v) for name, v in headers]
    return sorted(found, key=lambda header: header[0])


@lru_cache(_NAME_SETS_CACHED)
def _packed(names: tuple[str, ...]) -> str:
    return json.dumps(names)


@lru_cache(_NAME_SETS_CACHED)
def _unpacked(names: str) -> Collection[str]:
    return frozenset(json.loads(names))
