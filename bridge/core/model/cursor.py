"""The cursor: the state that a relay needs to resume exactly after its last transaction."""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from functools import reduce
from typing import NamedTuple

from bridge.core.model.positions import GapsPosition, Position, all_gaps, progress_key

__all__ = [
    "Cursor",
    "EventDigest",
    "JournalIdentity",
    "LastEvents",
    "PartitionSwitch",
    "Resharding",
    "Routing",
    "TopicIdentity",
    "furthest_behind",
]


@dataclass(frozen=True, slots=True)
class JournalIdentity:
    """Distinguishes a journal's database from a copy, an old backup or another server.

    Attributes:
        system: identifies the server's data; PostgreSQL's system identifier.
        timeline: the server's timeline; 0 for databases without timelines.
        witness: a random token written to the database before the cursor that names it was
            committed; None if the relay may not write there.
        log: the point in the database's log (an LSN, or GTIDs) that includes all that the cursor's
            position covers. A new primary that has the log up to there has lost nothing. None if
            that is unknown. It moves with the position, so comparisons ignore it.
    """

    system: str
    timeline: int
    witness: str | None
    log: str | None = field(default=None, compare=False)


class PartitionSwitch(NamedTuple):
    """The point at which one shard began to use a topic's higher partition count.

    Attributes:
        before, after: the partition counts.
        offsets: (partition, high watermark) of the shard's partitions that were not empty.
    """

    before: int
    after: int
    offsets: tuple[tuple[int, int], ...]


@dataclass(frozen=True, slots=True)
class TopicIdentity:
    """A topic's id at first use, and the partition count that the shard writes with.

    Attributes:
        switches: the accepted changes of that count; see `bridge.core.model.partition_history`.
    """

    name: str
    topic_id: str
    partitions: int
    switches: tuple[PartitionSwitch, ...] = ()


@dataclass(frozen=True, slots=True)
class Resharding:
    """An unfinished change to all cursors of a journal.

    Equal shard counts mean that the cursors are being re-anchored.
    """

    before: int
    after: int

    @property
    def reanchors(self) -> bool:
        """Whether this is a re-anchoring, which keeps the number of shards."""
        return self.before == self.after


@dataclass(frozen=True, slots=True)
class Routing:
    """The part of the configuration that decides an event's topics, key and format.

    Attributes:
        template: topic name in which only ``{tag}`` is left to fill in.
        mapping: (tag, topic), sorted.
        everything: the topic that gets every event, if there is one.
        columns: a readable description of the columns for persistence id, sequence number and tags.
        format: a readable description of the record format.
    """

    template: str
    mapping: tuple[tuple[str, str], ...]
    everything: str | None
    columns: str
    format: str = "raw"


class EventDigest(NamedTuple):
    """Key and checksum of an event; `digest` is None for one that was parked."""

    persistence_id: str
    sequence_nr: int
    digest: int | None


@dataclass(frozen=True, slots=True)
class LastEvents:
    """Digests of a shard's latest events, oldest first; see `bridge.core.model.restore_digests`.

    Attributes:
        witness: the witness of the cursor that was committed with the newest event.
    """

    witness: str | None
    events: tuple[EventDigest, ...]


@dataclass(frozen=True, slots=True)
class Cursor:
    """The progress of one shard of one journal, committed in the same transaction as its records.

    Attributes:
        shard, shards: shard number and count. A shard numbered `shards` or higher was removed.
        owner: the relay process that wrote the cursor. It distinguishes fencing by another relay
            from a broker-side transaction time-out.
        origin: the position at the relay's first start. Earlier rows are never published.
        position: everything before it is published, and nothing after it.
        topics: the tag topics used so far.
        rows: rows read from the journal since the origin.
        committed_at_ms: the relay's wall clock at the commit; for display only.
        resharding: set while all cursors of the journal are being changed; no relay may run then.
        routing, last_events: None in cursors older than schema version 5.
    """

    app: str
    journal: str
    shard: int
    shards: int
    owner: str
    identity: JournalIdentity
    origin: Position
    position: Position
    topics: tuple[TopicIdentity, ...]
    rows: int
    committed_at_ms: int
    resharding: Resharding | None = None
    routing: Routing | None = None
    last_events: LastEvents | None = None

    @property
    def in_use(self) -> bool:
        """Whether the shard still exists; resharding may have removed it."""
        return self.shard < self.shards

    @property
    def format(self) -> str:
        """The format of the shard's records; versions that did not store it had only ``raw``."""
        return self.routing.format if self.routing else "raw"

    def identity_of(self, topic: TopicIdentity) -> TopicIdentity | None:
        """Return the cursor's record of the topic with this name and id, if it has one."""
        wanted = (topic.name, topic.topic_id)
        return next(
            (topic for topic in self.topics if (topic.name, topic.topic_id) == wanted), None
        )

    def moved(self, position: Position, rows: int, at_ms: int) -> Cursor:
        """Return the cursor at `position`, with `rows` added to its row count."""
        return replace(self, position=position, rows=self.rows + rows, committed_at_ms=at_ms)


def furthest_behind(cursors: Iterable[Cursor]) -> Cursor | None:
    """Return the cursor of the slowest shard, with the topics of all shards; None without cursors.

    Every shard has published everything before the returned position. Each topic has the switches
    of all shards, and the lowest of their partition counts.
    """
    ordered = sorted(cursors, key=lambda cursor: progress_key(cursor.position))
    if not ordered:
        return None
    topics: dict[str, TopicIdentity] = {}
    for topic in (topic for cursor in ordered for topic in cursor.topics):
        other = topics.get(topic.name, topic)
        topics[topic.name] = replace(
            topic,
            partitions=min(topic.partitions, other.partitions),
            switches=tuple(sorted({*topic.switches, *other.switches})),
        )
    position, gaps = ordered[0].position, [cursor.position for cursor in ordered]
    if all_gaps(gaps):
        position = reduce(GapsPosition.shared, gaps)
    return replace(
        ordered[0], position=position, topics=tuple(topics[name] for name in sorted(topics))
    )
