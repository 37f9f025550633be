"""Read, validate and format the last committed cursors of a journal."""

from collections.abc import Iterator
from dataclasses import asdict, replace
from datetime import UTC, datetime
from typing import Any

from bridge.admin.context import JournalContext
from bridge.core.model.cursor import Cursor, Routing, TopicIdentity, furthest_behind
from bridge.core.plurals import count_of
from bridge.errors import OperatorError
from bridge.journals.ports.health import JournalHealth
from bridge.kafka.admin.topic_identity import require_empty_topics
from bridge.kafka.state.cursors import CommittedCursor
from bridge.relay.position_text import position_text
from bridge.relay.process.takeover_check import confirmed_mismatch
from bridge.relay.take_over import TakeOver

__all__ = [
    "cursor_json",
    "cursor_lines",
    "identity_mismatch",
    "read_cursors_or_fail",
    "slowest_cursor",
]


def read_cursors_or_fail(context: JournalContext) -> list[CommittedCursor]:
    """Return the cursors, and require that they exist once anything is published.

    Raises:
        OperatorError: the journal's topics hold records, but there is no cursor.
    """
    found = context.cursors()
    try:
        if not found and context.journal.replaces_poller:
            TakeOver(context.config, context.name, context.brokers).require_first_start()
        elif not found:
            require_empty_topics(context.topics, context.names, f"{context.config.app}--")
    except OperatorError:
        found = context.cursors()  # the first relay may have just started
        if not found:
            raise
    return found


def identity_mismatch(context: JournalContext, health: JournalHealth, cursor: Cursor) -> str | None:
    """Return why the database does not match the cursor, or None if it does."""
    return confirmed_mismatch(health, cursor, context.cursor_store(cursor.shard).latest)


def slowest_cursor(found: list[CommittedCursor]) -> CommittedCursor | None:
    """Return the cursor that lags most, with the topics of all shards."""
    cursor = furthest_behind(stored.cursor for stored in found)
    by_shard = {stored.cursor.shard: stored for stored in found}
    return replace(by_shard[cursor.shard], cursor=cursor) if cursor else None


def cursor_json(found: CommittedCursor) -> dict[str, Any]:
    """Return a cursor as JSON, without its digests and with positions as strings."""
    cursor = found.cursor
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
        "identity": asdict(cursor.identity),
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


def cursor_lines(found: CommittedCursor, *, by_id: bool = False) -> Iterator[tuple[str, str]]:
    """Yield a (label, value) pair for each part of a cursor."""
    cursor, identity = found.cursor, found.cursor.identity
    yield "position", position_text(cursor.position, by_id=by_id)
    yield "origin", f"{position_text(cursor.origin, by_id=by_id)} (the first position)"
    yield "rows", f"{cursor.rows} read from the journal since the origin"
    yield "committed", f"{_iso_time(cursor.committed_at_ms)}, offset {found.offset}"
    yield "owner", cursor.owner
    yield "database", f"system {identity.system}, timeline {identity.timeline}"
    for topic in cursor.topics:
        partitions = count_of(topic.partitions, "partition")
        yield "topic", f"{topic.name} (id {topic.topic_id}, {partitions})"
        for before, after, offsets in topic.switches:
            at = ", ".join(f"[{partition}] {offset}" for partition, offset in offsets) or "0"
            yield "switch", f"from {before} to {after} partitions at offsets {at}"


def _iso_time(at_ms: int) -> str:
    moment = datetime.fromtimestamp(at_ms / 1000, UTC)
    return moment.isoformat(timespec="milliseconds")
