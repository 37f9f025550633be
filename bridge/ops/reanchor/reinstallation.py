"""Recognize the events of an earlier installation among those that a new trigger has numbered.

A trigger's record need not carry its row's id, so events are also matched by their content. Equal
events of one key are matched in their order.
"""

import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing
from itertools import chain
from typing import NamedTuple

from bridge.admin.context import JournalContext
from bridge.admin.start_point import StartPoint
from bridge.core.compare.answer import Answer
from bridge.core.compare.identity import ROUNDING_MS, IdKind, RowFacts, is_rewritten, is_same_event
from bridge.core.model.cursor import Cursor
from bridge.core.model.id_ranges import NO_IDS, IdRanges
from bridge.core.model.rows import JournalRow, persistence_id_bytes
from bridge.journals.registry import open_outbox_state, renumbering_of, trigger_numbers_events
from bridge.journals.shared.trigger.renumbering import Renumbering
from bridge.ops.reanchor.topic_state import TopicState
from bridge.reconcile.event_numbers import KNOWN_EVENTS, EventNumbers, EventOrigin, KnownEvent
from bridge.reconcile.journal_rows import id_column, rows_from

__all__ = ["TriggerHistory", "trigger_history"]

_TABLES = (
    "CREATE INDEX known_number ON known (pid, number)",
    "CREATE INDEX known_payload ON known (pid, payload, number)",
    "CREATE INDEX known_time ON known (pid, time)",
    "CREATE TABLE matched (stored INTEGER PRIMARY KEY, published INTEGER, is_certain INTEGER)",
    """CREATE TABLE unmatched (
      stored INTEGER, pid BLOB, previous INTEGER,
      id_kind TEXT, id INTEGER, payload INTEGER, type INTEGER, time INTEGER, shift INTEGER)""",
)
_BY_ID = f"{KNOWN_EVENTS} WHERE pid = ? AND id = ? ORDER BY number"
# The row or the record has no event id. A cut-over's events have only that, so they are left out.
_WITHOUT_ID = f"""{KNOWN_EVENTS} WHERE pid = ?1 AND (id IS NULL OR ?2 IS NULL)
  AND time BETWEEN ?3 AND ?4"""
_BY_PAYLOAD = f"{_WITHOUT_ID} AND payload IS ?5 ORDER BY number LIMIT 1"
_REMAINING = f"{_WITHOUT_ID} AND number > ?5 ORDER BY number LIMIT 1"
_MATCHED = "SELECT stored, published FROM matched WHERE is_certain OR ? ORDER BY stored"


class TriggerHistory(NamedTuple):
    """How the trigger's present installation relates to the events in the topics.

    Attributes:
        is_reinstalled: those events came from an earlier installation.
        matched_up_to: None if the trigger's numbers are the published ones. Otherwise the rows up
            to this number are events of an earlier installation.
        renumbering: to be stored before the cursors are reset, if none is stored yet.
        uncertain: see `EarlierEvents`.
    """

    is_reinstalled: bool
    matched_up_to: int | None = None
    renumbering: Renumbering | None = None
    uncertain: IdRanges = NO_IDS

    @property
    def is_renumbered(self) -> bool:
        """Whether the trigger's numbers are not the published ones."""
        return self.matched_up_to is not None


def trigger_history(
    context: JournalContext,
    start: StartPoint,
    topics: TopicState,
    cursors: Sequence[Cursor],
    *,
    by_payload: bool,
    keeps_uncertain: bool,
) -> TriggerHistory:
    """Detect an earlier installation, and give the rows the numbers that it has published."""
    stored = renumbering_of(context.config, context.name)
    is_unread = _is_unread(context, cursors)
    if stored is not None or not is_unread:
        return TriggerHistory(is_unread, stored.offset if stored else None)
    if trigger_numbers_events(context.config, context.name):
        may_have_run = bool(cursors) or topics.named is not None
        with EarlierEvents(context, by_payload=by_payload) as earlier:
            earlier.add_published(topics.facts)
            if earlier.highest_number() or may_have_run:
                rows = (row for row, _ in rows_from(context, start.cursor))
                with start.refusing_unproven():
                    numbers = earlier.renumbering(rows, keeps_uncertain=keeps_uncertain)
                return TriggerHistory(True, numbers.offset, numbers, earlier.uncertain)
    with closing(context.open_health()) as health:
        is_other = any(health.identity_problem(cursor.identity) for cursor in cursors)
    return TriggerHistory(is_other)


def _is_unread(context: JournalContext, cursors: Sequence[Cursor]) -> bool:
    """Return whether the journal has a trigger's outbox that this app has never read."""
    if (state := open_outbox_state(context.config, context.name)) is None:
        return False
    with closing(state):
        if not state.is_registered():
            return True
        # A first start registers before it checks the topics, and may then have been refused.
        is_first = not cursors and trigger_numbers_events(context.config, context.name)
        return is_first and not state.has_had_cursor()


class EarlierEvents(EventNumbers):
    """Matches each row with at most one published or parked event, and the other way round.

    Args:
        by_payload: ignore type and time, because the columns that supply them have changed. A row
            that has an event's id is then that event, whatever its payload.

    Attributes:
        uncertain: the trigger's numbers of the rows that may or may not be an earlier event.
    """

    def __init__(self, context: JournalContext, *, by_payload: bool) -> None:
        super().__init__(context, id_column(context))
        self._by_payload = by_payload
        self._has_times = self._layout.timestamp is not None and not by_payload
        for statement in _TABLES:
            self._rows(statement)
        self.uncertain = NO_IDS

    def highest_number(self) -> int:
        """Return the highest sequence number of the earlier events, or 0."""
        return int(self._rows("SELECT coalesce(max(number), 0) FROM known")[0][0])

    def renumbering(self, rows: Iterable[JournalRow], *, keeps_uncertain: bool) -> Renumbering:
        """Give each row the number of its earlier event.

        Args:
            keeps_uncertain: an `uncertain` row is its record's event, and not a new one.
        """
        # The time in microseconds also exceeds the numbers of records that retention has deleted.
        offset = max(self.highest_number(), time.time_ns() // 1_000)
        self._match_unchanged(rows)
        self._match_rewritten()
        doubtful = self._select("SELECT stored FROM matched WHERE NOT is_certain ORDER BY stored")
        self.uncertain = IdRanges.of([stored for (stored,) in doubtful])
        return Renumbering.of(offset, self._select(_MATCHED, (keeps_uncertain,)))

    def _match_unchanged(self, rows: Iterable[JournalRow]) -> None:
        """Match the rows that have an event's payload, and put the others aside."""
        previous = 0
        for row in rows:
            pid = persistence_id_bytes(row.persistence_id)
            facts = self.facts_of(row, row.timestamp_ms if self._has_times else None)
            if self._by_payload:
                facts = facts._replace(event_type=None)
            candidates = self._with_payload(pid, facts)
            if (number := self._take(row.sequence_nr, pid, facts, candidates)) is not None:
                previous = number
            else:
                entry = row.sequence_nr, pid, previous, facts.id_kind.name, *facts[1:]
                self._rows("INSERT INTO unmatched VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)", entry)

    def _match_rewritten(self) -> None:
        """Match the remaining rows with the remaining events."""
        for stored, pid, previous, kind, *rest in self._select("SELECT * FROM unmatched"):
            facts = RowFacts(IdKind[kind], *rest)
            if self._by_payload:
                facts = facts._replace(payload=None)
            # Without an id or a time, any event whose row was deleted could be this row's. But old
            # rows are deleted first, so only the events after the previous row's are candidates.
            after = 0 if self._has_times else previous
            by_id = self._known(_BY_ID, pid, facts.id)
            without_id = self._known(_REMAINING, pid, facts.id, *_time_range(facts), after)
            self._take(stored, pid, facts, chain(by_id, without_id))

    def _with_payload(self, pid: bytes, row: RowFacts) -> Iterator[KnownEvent]:
        """Yield the events that have the row's payload or lack theirs; those with its id first."""
        payloads = (row.payload, None)
        by_id = self._known(_BY_ID, pid, row.id)
        yield from (event for event in by_id if event.facts.payload in payloads)
        for payload in payloads:
            yield from self._known(_BY_PAYLOAD, pid, row.id, *_time_range(row), payload)

    def _take(
        self, stored: int, pid: bytes, row: RowFacts, candidates: Iterable[KnownEvent]
    ) -> int | None:
        """Give a row the number of the first candidate that it may be, and return that."""
        for event in candidates:
            answer = is_same_event(row, event.facts)
            if answer is Answer.NO:
                continue
            # Nothing is published for a parked event, whose row stays parked under its number.
            is_parked = event.source == EventOrigin.DEAD_LETTER and not is_rewritten(
                row, event.facts
            )
            is_certain = answer is Answer.YES or is_parked
            self._rows("DELETE FROM known WHERE pid = ? AND number = ?", (pid, event.number))
            entry = stored, event.number, is_certain
            self._rows("INSERT OR IGNORE INTO matched VALUES (?, ?, ?)", entry)
            return event.number
        return None


def _time_range(row: RowFacts) -> tuple[int, int]:
    """Return the times that a record without an event id can have."""
    if row.time_ms is None:
        return -(2**63), 2**63 - 1
    return max(-(2**63), row.time_ms - ROUNDING_MS), min(2**63 - 1, row.time_ms + ROUNDING_MS)
