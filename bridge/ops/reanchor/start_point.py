"""Where re-anchoring begins, and whether that can be known; asked before anything is changed."""

import time
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Protocol

from bridge.config import Config
from bridge.core.model.cursor import Cursor, furthest_behind
from bridge.core.model.positions import Position
from bridge.core.relay.effects import Attached
from bridge.core.relay.reanchoring import begin_reanchoring, reanchor_origin, skips_events
from bridge.core.relay.resharding import unfinished
from bridge.envelope.records import TopicFacts
from bridge.errors import OperatorError
from bridge.journals.ports.journal import PageLimits
from bridge.journals.registry import open_health, open_journal
from bridge.kafka.admin.topic_identity import require_same_topic

__all__ = ["StartPoint", "find_start_point"]

_BEGIN_ANEW = "delete the journal's topics and begin anew: see docs/operations/recover.md"


class _Topics(Protocol):
    def facts(self, names: Iterable[str]) -> Mapping[str, TopicFacts]:
        """Facts of those topics that exist."""


@dataclass(frozen=True, slots=True)
class StartPoint:
    """Where the events begin that are meant for the topics.

    Attributes:
        cursor: marked, and at that place.
        topic_ids: of the topics that the cursors name, as far as they exist, by name.
        unproven: the database may be from before that moment. Then it has handed out numbers below
            that place anew, and their events would never be read. That it is not is proved by any
            event that it has behind that place and that is in the topics.
    """

    cursor: Cursor
    topic_ids: Mapping[str, str]
    unproven: bool

    def refusal(self, why: str) -> OperatorError:
        """The error of a database that nothing proves to be from after the beginning."""
        return OperatorError(
            f"journal {self.cursor.journal} began at {self.cursor.origin} (`start: now`), and the "
            "database may have been restored from a state before that; events written since would "
            f"be left out: {why}",
            _BEGIN_ANEW,
            code="reanchor-refused",
        )


def find_start_point(
    config: Config, journal: str, cursors: Sequence[Cursor], topics: _Topics, owner: str
) -> StartPoint:
    """Where to begin, going by the cursors, the database and the topics as they are now.

    Args:
        cursors: of all shards; none when they are lost.

    Raises:
        OperatorError: it cannot be known, or the topics cannot be gone on with.
        BridgeError: database or brokers cannot be read.
    """
    for one in cursors:
        if one.resharding is not None and not one.resharding.reanchors:
            raise unfinished(journal, one.resharding)
    ids = _topic_ids(cursors, topics)
    known = cursors[0] if cursors else None
    attached = _attached(config, journal)
    place = reanchor_origin(journal, known, attached.identity, attached.position)
    first = Cursor(
        app=config.app,
        journal=journal,
        shard=0,
        shards=config.relay.shards,
        owner=owner,
        identity=attached.identity,
        origin=place,
        position=place,
        topics=(),
        rows=0,
        committed_at_ms=time.time_ns() // 1_000_000,
    )
    history = config.journals[journal].install is not None
    unproven = skips_events(place, history=history) and _is_doubtful(
        config, journal, cursors, place, ids
    )
    cursor = begin_reanchoring(known or first, place, attached.identity, owner, ids)
    return StartPoint(cursor, ids, unproven)


def _topic_ids(cursors: Sequence[Cursor], topics: _Topics) -> Mapping[str, str]:
    """Ids of the topics as they are now; they may have been restored, but not cut anew."""
    stored = {topic.name: topic for cursor in cursors for topic in cursor.topics}
    found = topics.facts(sorted(stored))
    for name, facts in found.items():
        require_same_topic(replace(stored[name], topic_id=facts.topic_id), facts)
    return {name: facts.topic_id for name, facts in found.items()}


def _attached(config: Config, journal: str) -> Attached:
    reader = open_journal(config, journal, PageLimits(1, 1), claims=False)
    try:
        return reader.attach(None)
    finally:
        reader.close()


def _is_doubtful(
    config: Config,
    journal: str,
    cursors: Sequence[Cursor],
    place: Position,
    topic_ids: Mapping[str, str],
) -> bool:
    """Whether the database may be from before a place that leaves out events.

    Raises:
        OperatorError: events behind that place are purged, and the topics may lack them.
    """
    slowest = furthest_behind(cursors)
    if slowest is None:
        return False
    health = open_health(config, journal)
    try:
        if all(cursor.resharding is None for cursor in cursors):  # else it was asked before
            # Records are committed with the cursors. So the topics that these know hold all that is
            # before them; one that was restored or made anew may lack anything.
            same = all(topic_ids.get(topic.name) == topic.topic_id for topic in slowest.topics)
            if why := health.purge_problem(slowest.position if same else place):
                raise OperatorError(
                    f"journal {journal} began at {place} (`start: now`), its outbox is purged, and "
                    f"the topics may lack events that were in it: {why}",
                    f"restore the topics with their newest records, or {_BEGIN_ANEW}",
                    code="reanchor-refused",
                )
        return health.identity_problem(slowest.identity) is not None
    finally:
        health.close()
