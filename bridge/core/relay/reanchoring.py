"""The cursors for re-anchoring a journal whose database was replaced or restored.

First every shard's cursor is reset to its origin in the current database, and flagged so that no
relay runs on it. Then the shard publishes the events that its topics lack, up to the journal's end.
Then the flag is removed. An interrupted re-anchoring can simply be run again.
"""

from collections.abc import Mapping
from dataclasses import replace

from bridge.core.model.cursor import Cursor, JournalIdentity, Resharding, TopicIdentity
from bridge.core.model.gtids import NO_GTIDS
from bridge.core.model.numbering import last_number
from bridge.core.model.pg_snapshot import GENESIS
from bridge.core.model.positions import (
    BackfillPosition,
    BinlogPosition,
    GapsPosition,
    Position,
    SequencePosition,
    WalPosition,
    WatermarkPosition,
    WindowPosition,
)
from bridge.errors import OperatorError

__all__ = [
    "begin_reanchoring",
    "finish_reanchoring",
    "reanchor_origin",
    "require_reanchoring",
    "skips_events",
]


def reanchor_origin(
    journal: str, known: Cursor | None, found: JournalIdentity, start: Position
) -> Position:
    """Return the position from which events belong in the topics.

    Args:
        known: an existing cursor; None if the cursors are lost.
        found: the current identity of the database.
        start: the position at which a relay without a cursor would start.

    Raises:
        OperatorError: the position cannot be determined.
    """
    if last_number(start):  # the log begins there, and the table's rows have no numbers before it
        return start
    if known is None:
        if _is_beginning(start):
            return start
        raise OperatorError(
            f"journal {journal}: its cursors are lost, so the position of `start: now` is unknown",
            "set `start: beginning` to publish what the topics lack, old events included",
            code="reanchor-refused",
        )
    if isinstance(known.origin, BackfillPosition) and isinstance(start, BackfillPosition):
        return start  # its `by_entity` reflects the current rows
    if isinstance(known.origin, WalPosition):
        if isinstance(start, BackfillPosition):
            return start
        raise OperatorError(
            f"journal {journal} has `start: now` ({known.origin}), and the server does not "
            "keep its write-ahead log from there on",
            "set `start: beginning` to publish what the topics lack, old events included; or "
            "delete the journal's topics and start over",
            code="reanchor-refused",
        )
    if isinstance(known.origin, BinlogPosition):
        if isinstance(start, BackfillPosition) or start == known.origin:
            return start
        raise OperatorError(
            f"journal {journal} has `start: now` ({known.origin}), and `bridge init` has set "
            "a new start position since",
            "set `start: beginning` to publish what the topics lack, old events included; or "
            "delete the journal's topics and start over",
            code="reanchor-refused",
        )
    if _is_beginning(known.origin) or known.identity.system == found.system:
        return known.origin
    raise OperatorError(
        f"journal {journal} has `start: now` ({known.origin}), a position that database "
        f"{found.system} does not know",
        "after `pg_upgrade` add --same-history. Otherwise, or if that is refused, set `start: "
        "beginning` to publish what the topics lack, old events included",
        code="reanchor-refused",
    )


def skips_events(position: Position, *, history: bool) -> bool:
    """Return whether a reader that starts at `position` skips some events of the journal.

    Args:
        history: the journal has a backfill, which also covers purged events.
    """
    return not (isinstance(position, BackfillPosition) if history else _is_beginning(position))


def begin_reanchoring(
    cursor: Cursor,
    position: Position,
    identity: JournalIdentity,
    owner: str,
    topic_ids: Mapping[str, str],
) -> Cursor:
    """Return a shard's cursor, reset to `position` and flagged as being re-anchored.

    Args:
        identity: the database's current identity, with a witness that no older copy has.
        topic_ids: the current ids by topic name. Other topics are gone, and are recreated on
            demand.
    """
    topics = [_with_id(t, topic_ids[t.name]) for t in cursor.topics if t.name in topic_ids]
    return replace(
        cursor,
        owner=owner,
        identity=identity,
        origin=position,
        position=position,
        topics=tuple(topics),
        resharding=Resharding(cursor.shards, cursor.shards),
        last_events=None,
    )


def require_reanchoring(cursor: Cursor | None, owner: str) -> Cursor:
    """Return the cursor if it is still the flagged one that `owner` committed.

    Raises:
        OperatorError: another process has committed a cursor.
    """
    if cursor is None or cursor.resharding is None or cursor.owner != owner:
        raise OperatorError(
            "the cursors have changed while they were re-anchored",
            "check that no relay and no second copy of this command runs, then run it again",
            code="command-refused",
        )
    return cursor


def finish_reanchoring(cursor: Cursor | None, owner: str) -> Cursor:
    """Return the cursor without its flag; raise as `require_reanchoring` does."""
    return replace(require_reanchoring(cursor, owner), resharding=None)


def _with_id(topic: TopicIdentity, topic_id: str) -> TopicIdentity:
    """Return the topic under its current id. Switch offsets mean nothing in a recreated topic."""
    return topic if topic.topic_id == topic_id else replace(topic, topic_id=topic_id, switches=())


def _is_beginning(position: Position) -> bool:
    """Return whether `position` precedes every event of the journal, in any database."""
    match position:
        case BackfillPosition(after=None):
            return True
        case WindowPosition(old):
            return old == GENESIS
        case SequencePosition(after):
            return after == 0
        case GapsPosition(highest):
            return highest == 0
        case BinlogPosition(taken):
            return taken == NO_GTIDS
        case WatermarkPosition(after):
            return after is None
    return False
