"""How a relay begins and why it must not: its first cursor, and what speaks against going on."""

from collections.abc import Collection
from dataclasses import replace

from bridge.core.model.cursor import Cursor
from bridge.core.relay.effects import Attached, CursorRead
from bridge.core.relay.resharding import unfinished
from bridge.core.relay.settings import RelaySettings
from bridge.errors import BridgeError, FencedError, OperatorError

__all__ = ["cursor_to_claim", "start_position", "startup_error", "takeover_error"]


def start_position(
    settings: RelaySettings, attached: Attached, sibling: Cursor | None
) -> Attached | OperatorError:
    """Where to begin: as attached, or where the other shards of the journal began.

    Began it elsewhere, what lies between the two places would never be published by anybody.

    Args:
        sibling: cursor of another shard, for a shard that has none.
    """
    if sibling is None:
        return attached
    here, there = attached.identity, sibling.identity
    if (here.system, here.timeline) != (there.system, there.timeline):
        return OperatorError(
            f"journal {settings.journal}: shard {sibling.shard} began on system {there.system} "
            f"timeline {there.timeline}, shard {settings.shard} finds system {here.system} "
            f"timeline {here.timeline}",
            "point both at the same database; if it was exchanged, run `bridge cursors reanchor`",
            code="database-changed",
        )
    return replace(attached, position=sibling.origin, recent=())


def startup_error(
    settings: RelaySettings, found: CursorRead, known_owners: Collection[str] | None
) -> BridgeError | None:
    """Why the relay must not begin with what was committed; None if it may.

    Args:
        known_owners: who may have committed it if this relay has before; None if it has not.
    """
    if known_owners is not None and found.cursor and found.cursor.owner not in known_owners:
        return takeover_error(settings, found.cursor.owner)  # while this relay was cut off
    cursor = found.cursor or found.sibling
    if cursor is None:
        return _cursor_lost(settings, len(found.parked)) if found.parked else None
    change = cursor.resharding
    if change is not None and change != settings.resharding:
        return unfinished(settings.journal, change)
    if cursor.shards == settings.shards:
        return None
    return OperatorError(
        f"journal {settings.journal} has {cursor.shards} shards, the configuration says "
        f"relay.shards={settings.shards}",
        f"stop all its relays and run `bridge cursors reshard --shards {settings.shards}`, or set "
        f"relay.shards={cursor.shards}",
        code="shards-mismatch",
    )


def cursor_to_claim(settings: RelaySettings, found: Cursor | None, attached: Attached) -> Cursor:
    """What a relay commits first.

    Args:
        found: committed last by whatever relay; None when there was none.
    """
    if found is not None:
        return replace(
            found, owner=settings.owner, identity=attached.identity, routing=settings.routing
        )
    return Cursor(
        app=settings.app,
        journal=settings.journal,
        shard=settings.shard,
        shards=settings.shards,
        owner=settings.owner,
        identity=attached.identity,
        origin=attached.position,
        position=attached.position,
        topics=(),
        rows=0,
        committed_at_ms=0,
        resharding=settings.resharding,
        routing=settings.routing,
    )


def takeover_error(settings: RelaySettings, rival: str) -> FencedError:
    """Another relay commits cursors."""
    return FencedError(
        f"journal {settings.journal}: relay {rival} has taken over",
        "one relay per journal and shard: leave this one stopped",
    )


def _cursor_lost(settings: RelaySettings, parked: int) -> OperatorError:
    """There is no cursor, and yet entities are parked."""
    return OperatorError(
        f"journal {settings.journal}: {parked} entities are parked, but there is no cursor that "
        "says up to where",
        "restore the cursor topic, or run `bridge cursors reanchor`, which publishes what the tag "
        "topics lack",
        code="cursor-lost",
    )
