"""Read, validate and format the last committed cursors of a journal."""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import asdict, replace
from datetime import UTC, datetime
from typing import Any

from bridge.config import Config, Journal
from bridge.core.model.cursor import Cursor, Routing, TopicIdentity, furthest_behind
from bridge.core.model.positions import BackfillPosition, Position
from bridge.errors import OperatorError
from bridge.journals.ports.health import JournalHealth
from bridge.kafka.admin.topic_identity import possible_tag_topics, require_empty_topics
from bridge.kafka.admin.topics import KafkaTopics, cursor_topic_name
from bridge.kafka.client.brokers import brokers_of
from bridge.kafka.factory import cursor_store, topic_names
from bridge.kafka.state.cursors import CommittedCursor
from bridge.relay.process.takeover_check import confirmed_mismatch
from bridge.relay.take_over import TakeOver

__all__ = [
    "are_topics_known",
    "backfills_by_id",
    "cursor_json",
    "cursor_lines",
    "identity_mismatch",
    "journal_topics",
    "position_text",
    "read_cursors",
    "read_cursors_or_fail",
    "slowest_cursor",
]


def read_cursors(config: Config, journal: str, topics: KafkaTopics) -> list[CommittedCursor]:
    """Return the last committed cursor of each shard that has one.

    Raises:
        UnavailableError: the brokers cannot be reached.
        OperatorError: a cursor was deleted or cannot be decoded.
    """
    name = cursor_topic_name(config.app, journal)
    facts = topics.facts([name]).get(name)
    shards = range(facts.partitions if facts else 0)
    found = [cursor_store(config, journal, shard).latest_record() for shard in shards]
    return [one for one in found if one is not None and one.cursor.in_use]


def journal_topics(
    config: Config, journal: str, topics: KafkaTopics, named: Collection[str] | None = None
) -> list[str]:
    """Return the existing topics that may hold a journal's events.

    Where a poller's topic names match the whole cluster, these are the ones that its cursors list.

    Args:
        named: the topics that its cursors may lack; None if they are unknown.
    """
    names = topic_names(config, journal)
    found = possible_tag_topics(topics, names, f"{config.app}--")
    if not names.is_known_by_use_alone:
        return found
    cursors = [one.cursor for one in read_cursors(config, journal, topics)]
    if named is None and not are_topics_known(config, cursors):
        return found
    used = {topic.name for cursor in cursors for topic in cursor.topics}.union(named or ())
    return [name for name in found if name in used]


def are_topics_known(config: Config, cursors: Sequence[Cursor]) -> bool:
    """Return whether the cursors list every topic in use. Those that replace lost ones do not."""
    return len(cursors) == config.relay.shards and not any(one.resharding for one in cursors)


def read_cursors_or_fail(
    config: Config, journal: str, topics: KafkaTopics
) -> list[CommittedCursor]:
    """Return the cursors, and require that they exist once anything is published.

    Raises:
        OperatorError: the journal's topics hold records, but there is no cursor.
    """
    found = read_cursors(config, journal, topics)
    try:
        if not found and config.journals[journal].replaces_poller:
            TakeOver(config, journal, brokers_of(config)).require_first_start()
        elif not found:
            require_empty_topics(topics, topic_names(config, journal), f"{config.app}--")
    except OperatorError:
        found = read_cursors(config, journal, topics)  # the first relay may have just started
        if not found:
            raise
    return found


def identity_mismatch(
    config: Config, journal: str, health: JournalHealth, cursor: Cursor
) -> str | None:
    """Return why the database does not match the cursor, or None if it does."""
    return confirmed_mismatch(health, cursor, cursor_store(config, journal, cursor.shard).latest)


def slowest_cursor(found: list[CommittedCursor]) -> CommittedCursor | None:
    """Return the cursor that lags most, with the topics of all shards."""
    cursor = furthest_behind(one.cursor for one in found)
    by_shard = {one.cursor.shard: one for one in found}
    return replace(by_shard[cursor.shard], cursor=cursor) if cursor else None


def cursor_json(found: CommittedCursor) -> dict[str, Any]:
    """Return a cursor as JSON, without its digests and with positions as strings."""
    cursor, identity = found.cursor, found.cursor.identity
    return {
        "offset": found.offset,
        "recorded_at_ms": found.timestamp_ms,
        "committed_at_ms": cursor.committed_at_ms,
        "owner": cursor.owner,
        "shard": cursor.shard,
        "shards": cursor.shards,
        "resharding": asdict(cursor.resharding) if cursor.resharding else None,
        "rows": cursor.rows,
        "origin": str(cursor.origin),
        "position": str(cursor.position),
        "identity": {
            "system": identity.system,
            "timeline": identity.timeline,
            "witness": identity.witness,
            "log": identity.log,
        },
        "topics": [_topic_json(topic) for topic in cursor.topics],
        "routing": cursor.routing and _routing_json(cursor.routing),
    }


def _topic_json(topic: TopicIdentity) -> dict[str, Any]:
    known = {"name": topic.name, "topic_id": topic.topic_id, "partitions": topic.partitions}
    switches = [
        {"before": before, "after": after, "offsets": dict(offsets)}
        for before, after, offsets in topic.switches
    ]
    return known | ({"switches": switches} if switches else {})


def _routing_json(routing: Routing) -> dict[str, Any]:
    return {
        "name": routing.template,
        "map": dict(routing.mapping),
        "all": routing.everything,
        "columns": routing.columns,
        "format": routing.format,
    }


def backfills_by_id(journal: Journal) -> bool:
    """Return whether ``columns.id`` takes the place of the time in the backfill's order."""
    layout = journal.effective_layout
    return layout.id is not None and (
        layout.sequence_nr is None or journal.database == "postgresql"
    )


def position_text(position: Position, *, by_id: bool) -> str:
    """Format a position for the terminal; `by_id` is the result of `backfills_by_id`."""
    is_by_id = by_id and isinstance(position, BackfillPosition) and not position.by_entity
    return str(position).replace("by time", "by id", 1) if is_by_id else str(position)


def cursor_lines(found: CommittedCursor, *, by_id: bool = False) -> Iterator[tuple[str, str]]:
    """Yield a (label, value) pair for each part of a cursor."""
    cursor, identity = found.cursor, found.cursor.identity
    yield "position", position_text(cursor.position, by_id=by_id)
    yield "origin", position_text(cursor.origin, by_id=by_id)
    yield "rows", f"{cursor.rows} read from the journal since the origin"
    yield "committed", f"{_iso_time(cursor.committed_at_ms)}, offset {found.offset}"
    yield "owner", cursor.owner
    yield "database", f"system {identity.system}, timeline {identity.timeline}"
    for topic in cursor.topics:
        yield "topic", f"{topic.name} (id {topic.topic_id}, {topic.partitions} partitions)"
        for before, after, offsets in topic.switches:
            at = ", ".join(f"[{partition}] {offset}" for partition, offset in offsets) or "0"
            yield "switch", f"from {before} to {after} partitions at offsets {at}"


def _iso_time(at_ms: int) -> str:
    moment = datetime.fromtimestamp(at_ms / 1000, UTC)
    return moment.isoformat(timespec="milliseconds")
