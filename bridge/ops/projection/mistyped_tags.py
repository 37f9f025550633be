"""Tell a mistyped tag from one that no event has had yet, for `project --until-caught-up`."""

import re
from collections.abc import Collection
from difflib import get_close_matches
from typing import Final

from bridge.config import Config
from bridge.errors import ConfigError
from bridge.kafka.admin.topics import cursor_topic_name
from bridge.kafka.client.brokers import brokers_of
from bridge.kafka.state.cursors import latest_cursors
from bridge.projections.spec import ProjectionSpec
from bridge.projections.worker.assemble import subscription_of

__all__ = ["require_plausible_tags"]

_SIMILARITY: Final = 0.8
_LISTED: Final = 10


def require_plausible_tags(projection: ProjectionSpec, config: Config) -> None:
    """Refuse to call a projection complete while the events may be under another tag; blocks.

    Raises:
        ConfigError: a tag has no topic, and the relay has published to a topic of nearly that name,
            or only to topics that the projection does not read.
    """
    brokers, subscription = brokers_of(config), subscription_of(projection, config)
    found = brokers.topics.identities(subscription.topics).keys()
    missing = {tag: ts for tag, ts in subscription.topics_by_tag.items() if found.isdisjoint(ts)}
    if not missing:
        return
    cursor_topics = [cursor_topic_name(config.app, journal) for journal in config.journals]
    others = {
        topic.name
        for name in cursor_topics
        for cursor in latest_cursors(brokers.settings, brokers.topics, name)
        for topic in cursor.topics
    } - subscription.topics
    for tag, topics in missing.items():
        similar = [other for topic in topics for other in _similar(tag, topic, others)]
        if suspects := similar or ([] if found else sorted(others)):
            raise ConfigError(
                f"projection {projection.name}: no event has had the tag {tag!r}, but the relay "
                f"has published to {', '.join(suspects[:_LISTED])}",
                f"correct the tag; if it is right, create the topic {topics[0]}, or run this again "
                "after its first event",
            )


def _similar(tag: str, topic: str, others: Collection[str]) -> list[str]:
    """Return the topics of nearly this tag. Tags that differ only in digits are siblings."""
    prefix, _, suffix = topic.rpartition(tag)
    tags = {
        other.removeprefix(prefix).removesuffix(suffix).lower(): other
        for other in others
        if other.startswith(prefix) and other.endswith(suffix)
    }
    return [
        tags[near]
        for near in get_close_matches(tag.lower(), tags, cutoff=_SIMILARITY)
        if near == tag.lower() or re.sub(r"\d", "", near) != re.sub(r"\d", "", tag.lower())
    ]
