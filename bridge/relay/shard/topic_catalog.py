"""The relay's cache of tag topics: creates them on first use, and detects later changes."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Protocol

from bridge.core.model.cursor import TopicIdentity
from bridge.errors import OperatorError, SetupError
from bridge.kafka.admin.topic_identity import TopicLister, require_empty_topics, require_same_topic
from bridge.kafka.admin.topic_requirements import (
    require_compacted,
    require_not_compacted,
    uneven_partitions,
)
from bridge.records.topic_facts import TopicFacts
from bridge.records.topic_names import TopicNames

__all__ = ["TagTopicAdmin", "TopicCatalog"]

_FATAL_FOR_ALL = ("kafka-login", "kafka-tls", "kafka-host", "kafka-protocol", "topic-settings")


class TagTopicAdmin(TopicLister, Protocol):
    """The port to topic administration; raises errors of :mod:`bridge.errors`."""

    def ensure(self, names: Iterable[str]) -> Mapping[str, TopicFacts]:
        """Create the missing topics, and return the facts of all."""

    def facts(self, names: Iterable[str]) -> Mapping[str, TopicFacts]:
        """Return the facts of the topics that exist."""


class TakeOverChecks(Protocol):
    """The checks of topics that may hold a poller's records; see `bridge.relay.take_over`."""

    def require_first_start(self) -> None: ...

    def require_same_partitions(self, topic: TopicFacts, /) -> None: ...


class TopicCatalog:
    """The facts of one journal's tag topics.

    Args:
        names: maps tags to topics.
        internal_prefix: the name prefix of internal topics.
        shards: must divide every topic's partition count, or two shards would share a partition.
        max_topics: the most tag topics; events for further topics cannot be sent.
        compacted: the internal topics whose cleanup policy is checked.
        seen: called with a topic's facts at its first use, and at each check.
        take_over: None if tag topics must be empty at the first start.
    """

    def __init__(
        self,
        admin: TagTopicAdmin,
        names: TopicNames,
        internal_prefix: str,
        max_topics: int,
        shards: int = 1,
        compacted: Sequence[str] = (),
        seen: Callable[[TopicFacts], None] = lambda _: None,
        take_over: TakeOverChecks | None = None,
    ) -> None:
        self._take_over = take_over
        self._seen = seen
        self._compacted = compacted
        self._admin = admin
        self._names = names
        self._internal_prefix = internal_prefix
        self._max_topics = max_topics
        self._shards = shards
        self._facts: dict[str, TopicFacts] = {}
        self._partitions: dict[str, int] = {}

    def usable_together(self, lists: Sequence[Sequence[str]]) -> Mapping[str, TopicFacts | str]:
        """Like `usable`, but create no topic of a list unless `max_topics` leaves room for all.

        An event is sent to all its topics or to none, so it must not use up the others' room.
        """
        refused: dict[str, TopicFacts | str] = {}
        ensured = self._ensure(self._with_room(lists))
        for names in lists:
            missing = {name for name in names if name not in self._facts}
            if len(missing) > self._max_topics - len(self._facts):
                refused |= {name: self._over_limit(name) for name in missing}
            elif missing:
                found = self._usable(missing, ensured)
                refused |= {name: found[name] for name in missing if name not in self._facts}
        return {**refused, **self._facts} if refused else self._facts

    def _with_room(self, lists: Iterable[Sequence[str]]) -> list[str]:
        """Return the new topics for which `max_topics` has room even if none is refused."""
        room, chosen = self._max_topics - len(self._facts), dict[str, None]()
        for names in lists:
            new = sorted({n for n in names if n not in self._facts and n not in chosen})
            if len(chosen) + len(new) <= room:
                chosen |= dict.fromkeys(new)
        return [name for name in chosen if not self._names.other_owner(name)]

    def _ensure(self, names: Sequence[str]) -> dict[str, TopicFacts | str]:
        """Create topics together, which takes about as long as one; bisect for any that fails."""
        if not names:
            return {}
        try:
            return dict(self._admin.ensure(names))
        except (SetupError, OperatorError) as e:
            if e.code in _FATAL_FOR_ALL:
                raise  # no topic's fault, so no entity must be parked
            if len(names) == 1:
                return {names[0]: f"topic {names[0]} cannot be created: {e.what}"}
        half = len(names) // 2
        return self._ensure(names[:half]) | self._ensure(names[half:])

    def _over_limit(self, name: str) -> str:
        return f"topic {name} would exceed topics.max_topics={self._max_topics}"

    def usable(self, wanted: Iterable[str]) -> Mapping[str, TopicFacts | str]:
        """Return each topic's facts, or why it is unusable; raise `SetupError` for its policy."""
        return self._usable(wanted, {})

    def _usable(
        self, wanted: Iterable[str], ensured: Mapping[str, TopicFacts | str]
    ) -> Mapping[str, TopicFacts | str]:
        missing = sorted(set(wanted) - self._facts.keys())
        if not missing:
            return self._facts
        room = max(0, self._max_topics - len(self._facts))
        refused: dict[str, TopicFacts | str] = {n: self._over_limit(n) for n in missing[room:]}
        for name in missing[:room]:
            if other := self._names.other_owner(name):
                refused[name] = f"topic {name} belongs to journal {other}"
                continue
            facts = ensured.get(name) or self._ensure([name])[name]
            if isinstance(facts, str):
                refused[name] = facts
            else:
                self._require_policy(facts)
                self._seen(facts)
                known = self._partitions.get(facts.topic_id, facts.partitions)
                facts = replace(facts, partitions=known)
                if problem := uneven_partitions(facts, self._shards) or self._moved_keys(facts):
                    refused[name] = problem
                else:
                    self._facts[name] = facts
        return {**self._facts, **refused} if refused else self._facts

    def _require_policy(self, topic: TopicFacts) -> None:
        if not self._names.is_compacted(topic.name):
            require_not_compacted(topic)

    def _moved_keys(self, topic: TopicFacts) -> str | None:
        """Check a topic at its first use. While no other is in use, a failure stops the relay."""
        if self._take_over is None or topic.topic_id in self._partitions:
            return None
        try:
            self._take_over.require_same_partitions(topic)
        except OperatorError as e:
            if not self._facts:
                raise
            return f"{e.what}; {e.hint}"
        return None

    def forget(self) -> None:
        """Clear the cache: a topic may have been deleted before any cursor named it.

        Partition counts stay, so that no record is written with a new one before `check` sees it.
        """
        self._partitions |= {facts.topic_id: facts.partitions for facts in self._facts.values()}
        self._facts.clear()

    def identities(self, names: Iterable[str]) -> list[TopicIdentity]:
        """Return the identities of the cached topics among `names`."""
        found = (self._facts.get(name) for name in names)
        return [TopicIdentity(f.name, f.topic_id, f.partitions) for f in found if f is not None]

    def describe(self, stored: Sequence[TopicIdentity]) -> Mapping[str, TopicFacts]:
        """Query the facts that `check` needs; any thread may call it."""
        return self._admin.facts(dict.fromkeys([*(t.name for t in stored), *self._compacted]))

    def check(
        self,
        stored: Sequence[TopicIdentity],
        found: Mapping[str, TopicFacts] | None = None,
        *,
        fresh: bool,
    ) -> Mapping[str, TopicFacts]:
        """Check that topics are unchanged since first use, and refresh their limits.

        Args:
            found: the result of `describe`, if it was called already.

        Returns:
            The facts of these topics, internal ones included.

        Raises:
            OperatorError: a topic was deleted, recreated or given more partitions; or there is no
                cursor (`fresh`) and a tag topic already holds records.
            SetupError: a topic's cleanup policy would lose records.
        """
        found = self.describe(stored) if found is None else found
        for topic in stored:
            require_same_topic(topic, found.get(topic.name))
        for name, facts in found.items():
            self._seen(facts)
            if name in self._compacted:
                require_compacted(facts)
            elif not name.startswith(self._internal_prefix) and self._names.routes_to(name):
                self._require_policy(facts)
                self._facts[name] = facts
        if fresh and self._take_over is not None:
            self._take_over.require_first_start()
        elif fresh:
            require_empty_topics(self._admin, self._names, self._internal_prefix)
        return found
