"""Determine where re-anchoring starts, before anything is changed."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass, replace
from typing import Protocol

from bridge.admin.context import JournalContext
from bridge.clock import wall_clock_ms
from bridge.core.model.cursor import Cursor, furthest_behind
from bridge.core.model.numbering import last_number
from bridge.core.model.positions import Position
from bridge.core.relay.effects import Attached
from bridge.core.relay.reanchoring import begin_reanchoring, reanchor_origin, skips_events
from bridge.core.relay.resharding import unfinished
from bridge.errors import OperatorError, SetupError
from bridge.kafka.admin.topic_identity import require_same_topic
from bridge.records.topic_facts import TopicFacts

__all__ = ["StartPoint", "find_start_point", "last_rejected_number"]

_RESET_HINT = "delete the journal's topics and publish it again"


class _Topics(Protocol):
    def facts(self, names: Iterable[str]) -> Mapping[str, TopicFacts]:
        """Describe the topics that exist."""


@dataclass(frozen=True, slots=True)
class StartPoint:
    """The position from which events belong in the topics.

    Attributes:
        cursor: a cursor at that position, marked as re-anchoring.
        topic_ids: the current ids of the cursors' topics that still exist, by name.
        unproven: the database may have been restored to before that position. It would then reuse
            ids below it, and those events would never be read. Any event after the position that is
            also in the topics rules this out.
    """

    cursor: Cursor
    topic_ids: Mapping[str, str]
    unproven: bool

    def refusal(self, why: str) -> OperatorError:
        """Return the error for a database that may predate the start position."""
        return OperatorError(
            f"journal {self.cursor.journal} has `start: now` ({self.cursor.origin}), and the "
            "database may have been restored from a state before that; events written since would "
            f"be left out: {why}",
            _RESET_HINT,
            code="reanchor-refused",
        )

    @contextmanager
    def refusing_unproven(self) -> Iterator[None]:
        """Explain a failed read of an `unproven` database, whose ids may not reach the position."""
        try:
            yield
        except OperatorError as e:
            if self.unproven:
                raise self.refusal(e.what) from e
            raise


def find_start_point(
    context: JournalContext,
    cursors: Sequence[Cursor],
    topics: _Topics,
    owner: str,
    *,
    obeys_start: bool = True,
) -> StartPoint:
    """Return the start point, given the current cursors, database and topics.

    Args:
        cursors: the cursors of all shards; empty if they are lost.
        obeys_start: a later ``start: beginning`` replaces the cursors' origin.

    Raises:
        OperatorError: the start cannot be determined, or the topics cannot be reused.
        BridgeError: the database or the brokers cannot be read.
    """
    for stored in cursors:
        if stored.resharding is not None and not stored.resharding.reanchors:
            raise unfinished(context.name, stored.resharding)
    ids = _topic_ids(cursors, topics)
    known = cursors[0] if cursors else None
    attached = _attached(context, cursors)
    from_beginning = obeys_start and context.journal.start == "beginning"
    position = (
        attached.position
        if from_beginning
        else reanchor_origin(context.name, known, attached.identity, attached.position)
    )
    first = Cursor(
        app=context.config.app,
        journal=context.name,
        shard=0,
        shards=context.config.relay.shards,
        owner=owner,
        identity=attached.identity,
        origin=position,
        position=position,
        topics=(),
        rows=0,
        committed_at_ms=wall_clock_ms(),
    )
    history = context.journal.install is not None
    unproven = (
        not last_number(position)  # such a position was found in this database
        and skips_events(position, history=history)
        and _may_predate(context, cursors, position, ids)
    )
    cursor = begin_reanchoring(known or first, position, attached.identity, owner, ids)
    return StartPoint(cursor, ids, unproven)


def last_rejected_number(context: JournalContext, cursors: Sequence[Cursor]) -> int:
    """Return the highest sequence number that a relay gave under a cursor that cannot continue."""
    last = 0
    for cursor in cursors if context.journal.is_outbox_from_log else ():
        with closing(context.open_probe()) as reader:
            try:
                reader.attach(cursor)
            except OperatorError, SetupError:
                last = max(last, last_number(cursor.position))
    return last


def _topic_ids(cursors: Sequence[Cursor], topics: _Topics) -> Mapping[str, str]:
    """Return the current topic ids. A topic may have been restored, but not repartitioned."""
    stored = {topic.name: topic for cursor in cursors for topic in cursor.topics}
    found = topics.facts(sorted(stored))
    for name, facts in found.items():
        require_same_topic(replace(stored[name], topic_id=facts.topic_id), facts)
    return {name: facts.topic_id for name, facts in found.items()}


def _attached(context: JournalContext, cursors: Sequence[Cursor]) -> Attached:
    # A binlog reader that sees a cursor fail refuses to count from the same numbers again.
    last_rejected_number(context, cursors)
    with closing(context.open_probe()) as reader:
        return reader.attach(None)


def _may_predate(
    context: JournalContext,
    cursors: Sequence[Cursor],
    position: Position,
    topic_ids: Mapping[str, str],
) -> bool:
    """Return whether the database may predate `position`, a start that skips older events.

    Raises:
        OperatorError: events after `position` were purged, and the topics may lack them.
    """
    slowest = furthest_behind(cursors)
    if slowest is None:
        return False
    with closing(context.open_health()) as health:
        if all(cursor.resharding is None for cursor in cursors):  # else an earlier run checked
            # Records commit together with the cursors, so an unchanged topic holds everything
            # before them. A restored or recreated topic may lack anything.
            same = all(topic_ids.get(topic.name) == topic.topic_id for topic in slowest.topics)
            if health.purge_problem(slowest.position if same else position):
                raise OperatorError(
                    f"journal {context.name} has `start: now`, its copy table is purged, and the "
                    "topics may lack events that were in it",
                    "restore the topics with their newest records, or set `start: beginning` and "
                    "run this again, which may also publish the rows from before the start",
                    code="reanchor-refused",
                )
        return any(health.identity_problem(cursor.identity) for cursor in cursors)
