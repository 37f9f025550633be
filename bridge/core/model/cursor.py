"""The cursor: all that a relay must know to go on exactly where the last transaction ended."""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from functools import reduce
from typing import NamedTuple

from bridge.core.model.positions import GapsPosition, Position, all_gaps, progress_key

__all__ = [
    "Cursor",
    "EventDigest",
    "JournalIdentity",
    "LastEvents",
    "Resharding",
    "Routing",
    "TopicIdentity",
    "furthest_behind",
]


@dataclass(frozen=True, slots=True)
class JournalIdentity:
    """Tells a journal's database from a copy, an old backup or another server.

    Attributes:
        system: identifier of the server's data; for PostgreSQL its system identifier.
        timeline: number of the history that the server writes; 0 where there is no such thing.
        witness: random token that is in the journal's database since before the cursor that names
            it was committed; None where nothing may be written there.
    """

    system: str
    timeline: int
    witness: str | None


@dataclass(frozen=True, slots=True)
class TopicIdentity:
    """A tag topic as it was at first use: its records depend on both values staying so."""

    name: str
    topic_id: str
    partitions: int


@dataclass(frozen=True, slots=True)
class Resharding:
    """A change of all cursors of a journal that is not finished.

    Equal numbers: the shards stay, their cursors are being re-anchored in the journal.
    """

    before: int
    after: int

    @property
    def reanchors(self) -> bool:
        """Whether the number of shards stays."""
        return self.before == self.after


@dataclass(frozen=True, slots=True)
class Routing:
    """The part of the configuration that decides an event's topics and key.

    Attributes:
        template: topic name in which only ``{tag}`` is left to fill in.
        mapping: (tag, topic), sorted.
        everything: the topic that gets every event, if there is one.
        columns: where persistence id, sequence number and tags come from, as people read it.
    """

    template: str
    mapping: tuple[tuple[str, str], ...]
    everything: str | None
    columns: str


class EventDigest(NamedTuple):
    """Key and checksum of an event; `digest` is None for one that was parked."""

    persistence_id: str
    sequence_nr: int
    digest: int | None


@dataclass(frozen=True, slots=True)
class LastEvents:
    """The events that a shard took last, oldest first; see `bridge.core.model.restore_digests`.

    Attributes:
        witness: named by the cursor that was committed with the newest of them.
    """

    witness: str | None
    events: tuple[EventDigest, ...]


@dataclass(frozen=True, slots=True)
class Cursor:
    """Where one shard of one journal stands. Committed in the transaction of its records.

    Attributes:
        shard, shards: which one of how many; one that is not below `shards` is no more.
        owner: the relay process that wrote it; tells a rival from a broker-side time-out.
        origin: position at which the relay first started; rows before it were never meant.
        position: everything before it is published, nothing behind it.
        topics: the tag topics used so far.
        rows: rows taken from the journal since the origin.
        committed_at_ms: the relay's clock when it wrote the cursor; for people only.
        resharding: all cursors of the journal are being changed, and no relay may run; None: they
            are not.
        routing, last_events: None in cursors of schemas before the fifth.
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
    resharding: "Resharding | None" = None
    routing: Routing | None = None
    last_events: LastEvents | None = None

    @property
    def in_use(self) -> bool:
        """Whether the shard exists: their number may have become smaller."""
        return self.shard < self.shards

    def moved(self, position: Position, rows: int, at_ms: int) -> "Cursor":
        """The cursor after `rows` more rows, standing at `position`."""
        return replace(self, position=position, rows=self.rows + rows, committed_at_ms=at_ms)


def furthest_behind(cursors: Iterable[Cursor]) -> Cursor | None:
    """Of a journal's shards the one with most to do, knowing the topics of all; None of none.

    What it says to be published is published by every shard.
    """
    ordered = sorted(cursors, key=lambda cursor: progress_key(cursor.position))
    if not ordered:
        return None
    topics = {topic.name: topic for cursor in ordered for topic in cursor.topics}
    position, gaps = ordered[0].position, [cursor.position for cursor in ordered]
    if all_gaps(gaps):
        position = reduce(GapsPosition.shared, gaps)
    return replace(
        ordered[0], position=position, topics=tuple(topics[name] for name in sorted(topics))
    )
