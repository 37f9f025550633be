"""Cursors of a journal whose database was exchanged or restored: what they become, step by step.

Every shard is *marked*: it stands at its beginning in the database as it is now, and no relay runs
on it. Then it publishes what its topics lack, which brings it to the journal's end. Then the mark
goes. Broken off anywhere, all of it can be done again: what the topics lack by then is less.
"""

from collections.abc import Mapping
from dataclasses import replace

from bridge.core.model.cursor import Cursor, JournalIdentity, Resharding
from bridge.core.model.gtids import NO_GTIDS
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
    """Where the events begin that are meant for the topics.

    Args:
        known: a cursor from before; None when they are lost.
        found: the identity of the database as it is now.
        start: where a relay without a cursor would begin in it.

    Raises:
        OperatorError: it cannot be known.
    """
    if known is None:
        if _is_beginning(start):
            return start
        raise OperatorError(
            f"journal {journal}: its cursors are lost, and with them where `start: now` was",
            "set `start: beginning` to publish what the topics lack, old events included",
            code="reanchor-refused",
        )
    if isinstance(known.origin, BackfillPosition) and isinstance(start, BackfillPosition):
        return start  # it says anew whether event times go back within an entity
    if isinstance(known.origin, WalPosition):
        if isinstance(start, BackfillPosition):
            return start
        raise OperatorError(
            f"journal {journal} began at {known.origin} (`start: now`), and the server does not "
            "keep its write-ahead log from there on",
            "set `start: beginning` to publish what the topics lack, old events included; or "
            "delete the journal's topics and begin anew",
            code="reanchor-refused",
        )
    if isinstance(known.origin, BinlogPosition):
        if isinstance(start, BackfillPosition) or start == known.origin:
            return start
        raise OperatorError(
            f"journal {journal} began at {known.origin} (`start: now`), and `bridge init` has made "
            "a new beginning since",
            "set `start: beginning` to publish what the topics lack, old events included; or "
            "delete the journal's topics and begin anew",
            code="reanchor-refused",
        )
    if _is_beginning(known.origin) or known.identity.system == found.system:
        return known.origin
    raise OperatorError(
        f"journal {journal} began at {known.origin} (`start: now`), a place that the database "
        f"{found.system} does not know",
        "after `pg_upgrade` add --same-history; else delete the journal's topics and begin anew",
        code="reanchor-refused",
    )


def skips_events(place: Position, *, history: bool) -> bool:
    """Whether some events of the journal are not read by whoever begins at a place.

    Args:
        history: those from before the installation are read first, and purged ones with them.
    """
    return not (isinstance(place, BackfillPosition) if history else _is_beginning(place))


def begin_reanchoring(
    cursor: Cursor,
    place: Position,
    identity: JournalIdentity,
    owner: str,
    topic_ids: Mapping[str, str],
) -> Cursor:
    """The cursor of a shard that is being re-anchored.

    Args:
        place: where the events begin that are meant for the topics.
        identity: of the database as it is now, with a witness that no older copy of it has.
        topic_ids: of the topics as they are now, by name; others are gone and made anew when they
            are needed.
    """
    topics = [replace(t, topic_id=topic_ids[t.name]) for t in cursor.topics if t.name in topic_ids]
    return replace(
        cursor,
        owner=owner,
        identity=identity,
        origin=place,
        position=place,
        topics=tuple(topics),
        resharding=Resharding(cursor.shards, cursor.shards),
        last_events=None,
    )


def require_reanchoring(cursor: Cursor | None, owner: str) -> Cursor:
    """The cursor of a shard, which nobody else has committed since it was marked.

    Raises:
        OperatorError: somebody has.
    """
    if cursor is None or cursor.resharding is None or cursor.owner != owner:
        raise OperatorError(
            "the cursors have changed while they were re-anchored",
            "see whether somebody else runs this command or a relay; then run it again",
            code="command-refused",
        )
    return cursor


def finish_reanchoring(cursor: Cursor | None, owner: str) -> Cursor:
    """The cursor of a shard that has published what its topics lacked; raises as
    `require_reanchoring`.
    """
    return replace(require_reanchoring(cursor, owner), resharding=None)


def _is_beginning(place: Position) -> bool:
    """Whether every event of the journal lies behind it, whatever database it is in."""
    match place:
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
