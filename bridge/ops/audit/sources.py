"""Open the journal's side of a comparison."""

from functools import partial

from bridge.core.model.cursor import Cursor
from bridge.journals.ports.heads import HeadsView
from bridge.journals.ports.verify import VerifySource
from bridge.journals.registry import open_verify_source
from bridge.kafka.factory import published_heads
from bridge.ops.audit.numbered_source import NumberedSource
from bridge.ops.context import JournalContext

__all__ = ["open_source"]


def open_source(
    context: JournalContext, cursor: Cursor | None, *, contents: bool = False
) -> VerifySource:
    """Call `open_verify_source`, and add what only Kafka holds: published heads, or numbers."""

    def heads() -> HeadsView:
        return published_heads(context.config, context.name, context.topics)

    open_at = partial(open_verify_source, context.config, context.name, contents=contents)
    if not context.journal.capabilities.numbers_events:
        return open_at(cursor, heads)
    return NumberedSource(context, open_at(None, heads), cursor)
