"""Are the tag topics still those that the cursor knows?"""

from collections.abc import Iterable, Sequence
from typing import Protocol

from bridge.core.model.cursor import TopicIdentity
from bridge.envelope.records import TopicFacts
from bridge.envelope.topic_names import TopicNames
from bridge.errors import OperatorError
from bridge.kafka.admin.topics import heads_topic_name

__all__ = ["TopicLister", "possible_tag_topics", "require_empty_topics", "require_same_topic"]


class TopicLister(Protocol):
    """Finds topics and records in them."""

    def existing(self) -> Sequence[str]:
        """Names of all topics."""

    def first_with_records(self, names: Iterable[str]) -> str | None:
        """A topic among these that holds, or once held, a record."""


def possible_tag_topics(admin: TopicLister, names: TopicNames, internal_prefix: str) -> list[str]:
    """Existing topics that hold, or could hold, a journal's events.

    Args:
        internal_prefix: what names of internal topics begin with.
    """
    return [
        name
        for name in admin.existing()
        if names.may_be_tag_topic(name) and not name.startswith(internal_prefix)
    ]


def require_empty_topics(admin: TopicLister, names: TopicNames, internal_prefix: str) -> None:
    """Raise OperatorError when there is no cursor and yet something was published.

    Args:
        internal_prefix: what names of internal topics begin with.
    """
    used = admin.first_with_records(possible_tag_topics(admin, names, internal_prefix))
    if used is not None:
        raise OperatorError(
            f"topic {used} holds records, but there is no cursor that says up to where: "
            "the cursor is lost, or somebody else writes to the topic",
            "starting over would publish events twice; restore the cursor topic, or run `bridge "
            "cursors reanchor`, which publishes what the tag topics lack; if they are somebody "
            "else's, choose another app or topics.name",
            code="cursor-lost",
        )
    heads = heads_topic_name(names.app, names.journal)
    if heads in admin.existing() and admin.first_with_records([heads]):
        raise OperatorError(
            f"topic {heads} says that events were published, but there is no cursor, and no tag "
            "topic holds records",
            "those events would never be published again; to begin anew delete this topic, too",
            code="cursor-lost",
        )


def require_same_topic(stored: TopicIdentity, found: TopicFacts | None) -> None:
    """Raise OperatorError when a topic was deleted, made anew or got partitions.

    Args:
        stored: the topic at first use.
        found: the topic now; None when there is none of that name.
    """
    if found is None:
        raise OperatorError(
            f"topic {stored.name} (id {stored.topic_id}) was deleted",
            "restore it, or run `bridge cursors reanchor`, which publishes its records anew",
            code="topic-changed",
        )
    if found.topic_id != stored.topic_id:
        raise OperatorError(
            f"topic {stored.name} was deleted and made anew: its id is {found.topic_id}, the "
            f"cursor knows {stored.topic_id}",
            "run `bridge cursors reanchor`, which publishes what it lacks",
            code="topic-changed",
        )
    if found.partitions != stored.partitions:
        raise OperatorError(
            f"topic {stored.name} has {found.partitions} partitions, the cursor knows "
            f"{stored.partitions}: entities would move to other partitions and lose their order",
            f"make the topic anew with {stored.partitions} partitions, or publish everything anew "
            "into topics under another name",
            code="topic-changed",
        )
