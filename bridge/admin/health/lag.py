"""Count a journal's unpublished rows in its database."""

from bridge.admin.context import JournalContext
from bridge.core.model.cursor import Cursor, furthest_behind
from bridge.errors import BridgeError
from bridge.journals.ports.health import JournalHealth, Lag
from bridge.kafka.factory import published_heads

__all__ = ["LAG_LIMIT", "open_journal_health", "unpublished_rows"]

LAG_LIMIT = 100_000
"""The most rows counted: a status must not take as long as catching up."""


_CURSOR_REREADS = 3


def unpublished_rows(
    context: JournalContext, health: JournalHealth, cursor: Cursor | None
) -> Lag | None:
    """Count the unpublished rows. Return None for ``start: now`` without a cursor."""
    if cursor is not None:
        return _lag_after(context, health, cursor)
    wants_all = context.journal.start == "beginning"
    return health.lag(None, LAG_LIMIT) if wants_all else None


def _lag_after(context: JournalContext, health: JournalHealth, cursor: Cursor) -> Lag:
    """Count from a later cursor if the relays have released the log since this one was read."""
    for _ in range(_CURSOR_REREADS):
        try:
            return health.lag(cursor.position, LAG_LIMIT)
        except BridgeError as e:
            if e.code != "log-lost":
                raise
            found = context.cursors()
            latest = furthest_behind(stored.cursor for stored in found)
            if latest is None or latest.position == cursor.position:
                raise
            cursor = latest
    return health.lag(cursor.position, LAG_LIMIT)


def open_journal_health(context: JournalContext) -> JournalHealth:
    """Open a journal's health queries, with the published heads if its ordering needs them."""
    unordered = not context.journal.capabilities.has_commit_order
    heads = published_heads(context.config, context.name, context.topics) if unordered else None
    return context.open_health(heads)
