"""Cursor, parked events and ends of the topics, looked at in the order that the proof needs."""

import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from bridge.config import Config
from bridge.core.model.cursor import Cursor, furthest_behind
from bridge.core.model.limits import STAND_IN_PREFIX
from bridge.envelope.parked_codec import ParkedLedger
from bridge.envelope.topic_names import TopicNames
from bridge.kafka.admin.topics import KafkaTopics, cursor_topic_name
from bridge.kafka.client.brokers import Brokers
from bridge.kafka.factory import cursor_store, read_parked, topic_names
from bridge.ops.verify.report import FindingKind
from bridge.ops.verify.topics import OffsetRanges, read_offset_ranges

__all__ = ["CapturedOffsets", "capture_offsets"]

_APPEAR_S = 5.0
"""How long a topic that the cursor names may be unknown to a broker."""

_PAUSE_S = 0.05


@dataclass(frozen=True, slots=True)
class CapturedOffsets:
    """What was looked at before records and rows are read; see :mod:`bridge.ops.verify.run`.

    Attributes:
        cursor: of the shard that is furthest behind: what it has published all have.
        taken: rows that the relays have taken from the journal so far.
        parked: what waits, and what was given up.
        partitions: number of partitions of every topic that may hold the journal's events.
        spans: where their partitions begin and end, open transactions included.
    """

    cursor: Cursor | None
    taken: int
    parked: ParkedLedger
    partitions: Mapping[str, int]
    spans: OffsetRanges

    def is_lost(self, persistence_id: bytes, sequence_nr: int) -> bool:
        """Whether a record of this number is known to be of an event that the journal has lost."""
        pid = persistence_id.decode("utf-8", "backslashreplace")
        return self.parked.has_lost(pid, sequence_nr)

    def withheld_as(self, persistence_id: bytes, sequence_nr: int) -> FindingKind | None:
        """Why an event has no records, if an operator knows of it."""
        try:
            pid = persistence_id.decode("utf-8", "surrogatepass")
        except UnicodeDecodeError:
            return None  # a record's key, but of no entity
        entity = self.parked.entities.get(pid)
        if entity is not None and entity.holds(sequence_nr):
            return FindingKind.PARKED
        return FindingKind.DISCARDED if (pid, sequence_nr) in self.parked.discarded else None

    def stand_ins(self) -> Iterator[tuple[FindingKind, str, int]]:
        """Return the parked and discarded events that have a stand-in id."""
        for pid, entity in self.parked.entities.items():
            for first, last in entity.waiting if pid.startswith(STAND_IN_PREFIX) else ():
                yield from ((FindingKind.PARKED, pid, number) for number in range(first, last + 1))
        for pid, number in self.parked.discarded:
            if pid.startswith(STAND_IN_PREFIX):
                yield FindingKind.DISCARDED, pid, number


def capture_offsets(config: Config, journal: str, brokers: Brokers) -> CapturedOffsets:
    """Look at the Kafka side, in the order of `CapturedOffsets`'s attributes."""
    cursors = _cursors(config, journal, brokers)
    cursor = furthest_behind(cursors)
    parked = read_parked(config, journal, brokers.topics, brokers.settings)
    names = topic_names(config, journal)
    partitions = _tag_topics(brokers.topics, names, f"{config.app}--", cursor)
    spans = read_offset_ranges(brokers.settings, partitions)
    return CapturedOffsets(cursor, sum(one.rows for one in cursors), parked, partitions, spans)


def _cursors(config: Config, journal: str, brokers: Brokers) -> list[Cursor]:
    name = cursor_topic_name(config.app, journal)
    facts = brokers.topics.facts([name]).get(name)
    shards = range(facts.partitions if facts else 0)
    found = [cursor_store(config, journal, one, brokers.settings).latest() for one in shards]
    return [one for one in found if one is not None and one.in_use]


def _tag_topics(
    topics: KafkaTopics, names: TopicNames, internal: str, cursor: Cursor | None
) -> Mapping[str, int]:
    used = {t.name for t in cursor.topics} if cursor else set()
    deadline = time.monotonic() + _APPEAR_S
    while True:
        existing = topics.existing()
        if used.issubset(existing) or time.monotonic() > deadline:
            break
        time.sleep(_PAUSE_S)  # a new topic is not known to every broker at once
    found = topics.facts(
        name for name in existing if names.may_be_tag_topic(name) and not name.startswith(internal)
    )
    return {name: found[name].partitions for name in sorted(found)}
