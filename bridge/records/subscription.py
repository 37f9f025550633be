"""Map a projection's tags to topics, and pick one topic for an event with several tags."""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from bridge.records.topic_names import TopicNames

__all__ = ["JournalTraits", "Subscription"]


class JournalTraits(NamedTuple):
    """What a journal's records do not tell about it.

    Attributes:
        is_writers: `bridge.writer` fills it, so JSON's ``null`` is an `Event.tombstone`.
        is_outbox: bridge numbers its events.
        id_header: the header that has a row's id, if the records have one.
        source: that of its events.
    """

    is_writers: bool = False
    is_outbox: bool = False
    id_header: str = ""
    source: str = ""


class _Route(NamedTuple):
    journal: str
    tags: frozenset[str]


class Subscription:
    """The topics of some tags in some journals.

    Args:
        journals: the topic names of each journal.
        traits: those of each journal.
    """

    def __init__(
        self,
        tags: Iterable[str],
        journals: Mapping[str, TopicNames],
        traits: Mapping[str, JournalTraits] | None = None,
    ) -> None:
        self._traits = traits or {}
        self._tags = frozenset(tags)
        self._journals = journals
        self._routes: dict[str, _Route] = {}
        self.without_topic: list[str] = []
        self.topics_by_tag: dict[str, list[str]] = {tag: [] for tag in sorted(self._tags)}
        for journal, names in journals.items():
            topics = {tag: names.of_tag(tag) for tag in sorted(self._tags)}
            for tag, topic in topics.items():
                if topic is None or names.other_owner(topic):
                    self.without_topic.append(tag)
                else:
                    sharing = (other for other in topics if topics[other] == topic)
                    self._routes[topic] = _Route(journal, frozenset(sharing))
                    self.topics_by_tag[tag].append(topic)

    @property
    def topics(self) -> frozenset[str]:
        """The names of all topics, whether or not they exist."""
        return frozenset(self._routes)

    def journal_of(self, topic: str) -> str:
        """Return the journal whose relay writes to a topic."""
        return self._routes[topic].journal

    def names_of(self, topic: str) -> TopicNames:
        """Return the topic names of that journal."""
        return self._journals[self.journal_of(topic)]

    def traits_of(self, topic: str) -> JournalTraits:
        """Return the traits of that journal."""
        return self._traits.get(self.journal_of(topic)) or JournalTraits()

    def beside(self, topic: str) -> list[str]:
        """Return the other topics of a topic's journal, which may hold the same entities."""
        route = self._routes.get(topic)
        return [
            other
            for other, (journal, _) in self._routes.items()
            if route and journal == route.journal and other != topic
        ]

    def takes(self, topic: str, tags: Iterable[str]) -> bool:
        """Return whether `topic` is that of an event's first subscribed tag.

        An event with several subscribed tags is in all their topics; this deduplicates it without
        state.
        """
        for tag in tags:
            if tag in self._tags:
                return tag in self._routes[topic].tags
        return False
