"""Read the offsets, settings and notes of a journal's topics, before their records are compared."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from bridge.admin.context import JournalContext
from bridge.admin.start_point import StartPoint
from bridge.core.model.cursor import Cursor
from bridge.errors import OperatorError
from bridge.kafka.consume.ranges import OffsetRanges
from bridge.reconcile.journal_rows import rows_from
from bridge.reconcile.matchers.cut_over import cut_over_time
from bridge.reconcile.placement import Placement, grown_topics
from bridge.reconcile.retention import Retention
from bridge.reconcile.topics import are_topics_known, tag_topics
from bridge.records.cut_over import CutOver
from bridge.records.parked_codec import ParkedLedger
from bridge.records.topic_facts import TopicFacts

__all__ = ["TopicState", "needs_cut_over", "read_topic_state"]

_PUBLISHED_UNTIL = "published-until"
"""The note with the time of the relays' last commit, which re-anchoring removes from cursors."""


@dataclass(frozen=True)
class TopicState:
    """A journal's topics at one moment.

    Attributes:
        named: the topics to read besides those of the cursors; None if the names tell them all.
        cut_over_ms: when a cut-over has finished, if it has left any event to the former producer.
        notes: to be committed when the cursors are reset.
    """

    named: Collection[str] | None
    facts: Mapping[str, TopicFacts]
    spans: OffsetRanges
    ledger: ParkedLedger
    cut_over: CutOver | None
    cut_over_ms: int | None
    notes: Mapping[str, bytes]
    placement: Placement
    retention: Retention

    def is_current(self, context: JournalContext) -> bool:
        """Return whether nothing was written to the topics since."""
        _, spans = tag_topics(context, self.named)
        return _ends(spans) == _ends(self.spans)


def read_topic_state(
    context: JournalContext, start: StartPoint, cursors: Sequence[Cursor]
) -> TopicState:
    """Query the brokers; raise `OperatorError` during a cut-over from Debezium."""
    named = _unlisted_topics(context, start, cursors)
    facts, spans = tag_topics(context, named)
    ledger = context.ledger()
    cut_over = context.cut_over(ledger.notes)
    if cut_over is not None and not cut_over.finished:
        raise needs_cut_over(context, "its cut-over from Debezium is not finished")
    cut_over_ms = cut_over_time(context) if cut_over and cut_over.parts else None
    until_ms = _published_until(cursors, ledger.notes)
    notes = {_PUBLISHED_UNTIL: b"%d" % until_ms} if until_ms else {}
    counts = {name: topic.partitions for name, topic in facts.items()}
    placement = Placement(context, counts, grown_topics(facts, cursors))
    retention = Retention(context.brokers.settings, spans, placement, cut_over, until_ms)
    return TopicState(
        named, facts, spans, ledger, cut_over, cut_over_ms, notes, placement, retention
    )


def needs_cut_over(context: JournalContext, why: str) -> OperatorError:
    """Return the error for topics that Debezium has not handed over."""
    return OperatorError(
        f"journal {context.name}: {why}, and re-anchoring could publish events twice",
        "stop the connector and run `bridge cut-over`",
        code="reanchor-refused",
    )


def _unlisted_topics(
    context: JournalContext, start: StartPoint, cursors: Sequence[Cursor]
) -> set[str] | None:
    names = context.names
    if not names.is_known_by_use_alone:
        return None
    if are_topics_known(cursors):
        return set()
    with start.refusing_unproven():
        rows = rows_from(context, start.cursor)
        return {topic for row, _ in rows for topic in names.of_tags(row.tags)}


def _published_until(cursors: Sequence[Cursor], notes: Mapping[str, bytes]) -> int | None:
    """Return the time of the relays' last commit, also after an interrupted re-anchoring."""
    if any(cursor.resharding for cursor in cursors):
        noted = notes.get(_PUBLISHED_UNTIL, b"")
        return int(noted) if noted.isdigit() else None
    return max((cursor.committed_at_ms for cursor in cursors), default=None)


def _ends(spans: OffsetRanges) -> dict[tuple[str, int], int]:
    return {at: end for at, (_, end) in spans.items()}
