"""Checks that the tag topics are still the ones that the cursor knows."""

import re
from collections.abc import Iterable, Sequence
from typing import Protocol

from bridge.core.model.cursor import TopicIdentity
from bridge.core.plurals import count_of
from bridge.errors import OperatorError
from bridge.kafka.admin.topics import heads_topic_name
from bridge.records.topic_facts import TopicFacts
from bridge.records.topic_names import TopicNames

__all__ = [
    "TopicLister",
    "cursor_lost",
    "possible_tag_topics",
    "require_acceptable_topic",
    "require_empty_topics",
    "require_same_topic",
]

_HEADS = re.compile(heads_topic_name(".+", ".+"))


class TopicLister(Protocol):
    """Finds topics and records in them."""

    def existing(self) -> Sequence[str]:
        """Return the names of all topics."""

    def first_with_records(self, names: Iterable[str]) -> str | None:
        """Return one of these topics that holds, or once held, a record."""


def possible_tag_topics(admin: TopicLister, names: TopicNames, internal_prefix: str) -> list[str]:
    """Return the existing topics that hold, or could hold, a journal's events.

    Args:
        internal_prefix: the name prefix of internal topics.
    """
    return [
        name
        for name in admin.existing()
        if names.may_be_tag_topic(name) and not name.startswith(internal_prefix)
    ]


def cursor_lost(topic: str) -> OperatorError:
    """Return the error for a tag topic with records that no cursor accounts for."""
    return OperatorError(
        f"topic {topic} holds records, but there is no cursor: "
        "the cursor is lost, `app` was changed, or another producer writes to the topic",
        "starting over would publish events twice. If the records are Debezium's, stop the "
        "connector and run `bridge cut-over`. If they are those of a poller that bridge replaces, "
        "set `columns.sent`. Else restore the cursor topic, or run `bridge cursors reanchor`, "
        "which publishes what the tag topics lack; if they belong to another application, choose "
        "another app or topics.name",
        code="cursor-lost",
    )


def require_empty_topics(admin: TopicLister, names: TopicNames, internal_prefix: str) -> None:
    """Raise OperatorError if events were published; for a journal that has no cursor.

    Args:
        internal_prefix: the name prefix of internal topics.
    """
    used = admin.first_with_records(possible_tag_topics(admin, names, internal_prefix))
    if used is not None:
        raise cursor_lost(used)
    heads = heads_topic_name(names.app, names.journal)
    if heads in admin.existing() and admin.first_with_records([heads]):
        raise OperatorError(
            f"topic {heads} says that events were published, but there is no cursor, and no tag "
            "topic holds records",
            "those events would never be published again; to start over, delete this topic, too",
            code="cursor-lost",
        )


def require_same_topic(stored: TopicIdentity, found: TopicFacts | None) -> None:
    """Raise OperatorError if a topic was deleted, recreated or given more partitions.

    Args:
        stored: the topic as the cursor knows it.
        found: the topic now; None if it does not exist.
    """
    if found is None:
        raise OperatorError(
            f"topic {stored.name} (id {stored.topic_id}) was deleted",
            "restore it, or run `bridge cursors reanchor`, which publishes the events that the "
            "journal still has",
            code="topic-changed",
        )
    if found.topic_id != stored.topic_id:
        hint = "run `bridge cursors reanchor`, which publishes what it lacks"
        if found.partitions != stored.partitions:
            partitions = count_of(stored.partitions, "partition")
            hint = (
                f"it needs {partitions}, as before: save any records that the journal does not "
                f"have, delete it, and {hint}"
            )
        raise OperatorError(
            f"topic {stored.name} was deleted and recreated: its id is {found.topic_id}, the "
            f"cursor knows {stored.topic_id}",
            hint,
            code="topic-changed",
        )
    if found.partitions != stored.partitions:
        require_acceptable_topic(stored, found)
        raise OperatorError(
            f"{_counts(stored, found)}: entities would move to other partitions",
            "run `bridge topics accept-partitions`",
            code="topic-changed",
        )


def require_acceptable_topic(stored: TopicIdentity, found: TopicFacts) -> None:
    """Raise OperatorError if a topic's new partition count cannot be accepted."""
    if found.topic_id != stored.topic_id or found.partitions < stored.partitions:
        partitions = count_of(stored.partitions, "partition")
        raise OperatorError(
            f"{_counts(stored, found)}, and it was recreated",
            f"recreate it with {partitions}, or delete it; then run `bridge cursors reanchor`",
            code="topic-changed",
        )
    if _HEADS.fullmatch(stored.name):
        counted = count_of(stored.partitions, "partition")
        raise OperatorError(
            f"{_counts(stored, found)}: the published heads would be looked up in other partitions",
            f"restore it with {counted}, or delete the journal's topics and publish it again",
            code="topic-changed",
        )


def _counts(stored: TopicIdentity, found: TopicFacts) -> str:
    partitions = count_of(found.partitions, "partition")
    return f"topic {stored.name} has {partitions}, the cursor knows {stored.partitions}"
