"""Decide which topics may hold a journal's events."""

from collections.abc import Collection, Sequence

from bridge.config import Config
from bridge.core.model.cursor import Cursor
from bridge.kafka.admin.topic_identity import possible_tag_topics
from bridge.ops.context import JournalContext

__all__ = ["are_topics_known", "journal_topics"]


def journal_topics(context: JournalContext, named: Collection[str] | None = None) -> list[str]:
    """Return the existing topics that may hold a journal's events.

    Where a poller's topic names match the whole cluster, these are the ones that its cursors list.

    Args:
        named: the topics that its cursors may lack; None if they are unknown.
    """
    names = context.names
    found = possible_tag_topics(context.topics, names, f"{context.config.app}--")
    if not names.is_known_by_use_alone:
        return found
    cursors = [one.cursor for one in context.cursors()]
    if named is None and not are_topics_known(context.config, cursors):
        return found
    used = {topic.name for cursor in cursors for topic in cursor.topics}.union(named or ())
    return [name for name in found if name in used]


def are_topics_known(config: Config, cursors: Sequence[Cursor]) -> bool:
    """Return whether the cursors list every topic in use. Those that replace lost ones do not."""
    return len(cursors) == config.relay.shards and not any(one.resharding for one in cursors)
