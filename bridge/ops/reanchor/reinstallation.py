"""Recognize the events of an earlier installation among those that a new trigger has numbered.

A record need not carry its row's id, so events are matched by key, payload, type and time, and by
the event id if both sides have one. Equal events of one key are matched in their order.
"""

import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing
from typing import NamedTuple

from bridge.core.model.cursor import Cursor
from bridge.core.model.rows import JournalRow, persistence_id_bytes
from bridge.envelope.cut_over import CutOver, event_id_digest
from bridge.envelope.digest import RowDigests, stored_digests
from bridge.journals.registry import open_outbox_state, renumbering_of, trigger_numbers_events
from bridge.journals.shared.trigger.renumbering import Renumbering
from bridge.ops.audit.journal_rows import event_id_of, id_column, id_header, rows_from
from bridge.ops.audit.temp_database import TempDatabase
from bridge.ops.audit.topics import read_records
from bridge.ops.context import JournalContext
from bridge.ops.reanchor.start_point import StartPoint
from bridge.ops.reanchor.topic_state import TopicState

__all__ = ["TriggerHistory", "trigger_history"]

_TABLES = """
CREATE TABLE known (pid BLOB, digest INTEGER, id INTEGER, number INTEGER, is_letter INTEGER);
CREATE INDEX known_event ON known (pid, digest, id, number);
CREATE INDEX known_number ON known (pid, number);
CREATE TABLE matched (stored INTEGER PRIMARY KEY, published INTEGER);
"""
_ADD = "INSERT INTO known VALUES (?, ?, ?, ?, ?)"
_NO_ID = event_id_digest(b"")
_KNOWN = "FROM known WHERE pid = ? AND digest IS ? AND is_letter >= ?"
_ANY_ID = f"SELECT number, false, is_letter {_KNOWN} ORDER BY id, number LIMIT 1"
_WITH_ID = f"SELECT number, id != {_NO_ID}, is_letter {_KNOWN} AND id = ? ORDER BY number LIMIT 1"


class TriggerHistory(NamedTuple):
    """How the trigger's present installation relates to the events in the topics.

    Attributes:
        is_reinstalled: those events came from an earlier installation.
        is_renumbered: the trigger's numbers are not the published ones.
        renumbering: to be stored before the cursors are reset, if none is stored yet.
        uncertain: see `EarlierEvents`.
    """

    is_reinstalled: bool
    is_renumbered: bool
    renumbering: Renumbering | None = None
    uncertain: int = 0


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
    is_renumbered = renumbering_of(context.config, context.name) is not None
    is_unread = _is_unread(context)
    if is_renumbered or not is_unread:
        return TriggerHistory(is_unread, is_renumbered)
    if trigger_numbers_events(context.config, context.name):
        may_have_run = bool(cursors) or topics.named is not None
        with EarlierEvents(context, by_payload=by_payload) as earlier:
            if earlier.add_published(topics.facts, topics.cut_over) or may_have_run:
                rows = (row for row, _ in rows_from(context, start.cursor))
                with start.refusing_unproven():
                    numbers = earlier.renumbering(rows, keeps_uncertain=keeps_uncertain)
                return TriggerHistory(True, True, numbers, earlier.uncertain)
    with closing(context.open_health()) as health:
        is_other = any(health.identity_problem(cursor.identity) for cursor in cursors)
    return TriggerHistory(is_other, is_renumbered=False)


def _is_unread(context: JournalContext) -> bool:
    """Return whether the journal has a trigger's outbox that this app has never read."""
    if (state := open_outbox_state(context.config, context.name)) is None:
        return False
    with closing(state):
        return not state.is_registered()


class EarlierEvents(TempDatabase):
    """An on-disk index of the published and parked events, by their content.

    Args:
        by_payload: ignore type and time, because the columns that supply them have changed.

    Attributes:
        uncertain: the number of rows that only key and payload tie to a record.
    """

    def __init__(self, context: JournalContext, *, by_payload: bool) -> None:
        super().__init__(_TABLES)
        self._context = context
        has_time = context.journal.effective_layout.timestamp is not None
        self._contents = RowDigests() if has_time and not by_payload else None
        self._id_column = id_column(context)
        self.uncertain = 0

    def add_published(self, topics: Iterable[str], cut_over: CutOver | None) -> int:
        """Add the records and dead letters; return the highest sequence number, or 0.

        Raises:
            BridgeError: the brokers cannot be read.
        """
        own = self._context.source if cut_over else None
        self._add_topics(topics, id_header(self._context), own, is_letter=False)
        letters = [self._context.dead_letter_topic]
        self._add_topics(letters, self._id_column, None, is_letter=True)
        left = cut_over.events() if cut_over else ()
        self._insert(_ADD, ((pid, None, id_, number, False) for _, pid, number, id_ in left))
        return int(self._rows("SELECT coalesce(max(number), 0) FROM known")[0][0])

    def renumbering(self, rows: Iterable[JournalRow], *, keeps_uncertain: bool) -> Renumbering:
        """Match each row with at most one event, and each event with at most one row.

        Args:
            keeps_uncertain: an `uncertain` row is its record's event, and not a new one.
        """
        [(highest,)] = self._rows("SELECT coalesce(max(number), 0) FROM known")
        for row in rows:
            pid = persistence_id_bytes(row.persistence_id)
            if (found := next(self._candidates(pid, row), None)) is None:
                continue
            number, has_same_id, is_letter = found
            self._rows("DELETE FROM known WHERE pid = ? AND number = ?", (pid, number))
            is_certain = self._contents is not None or has_same_id or is_letter
            self.uncertain += not is_certain
            if is_certain or keeps_uncertain:
                self._rows("INSERT OR IGNORE INTO matched VALUES (?, ?)", (row.sequence_nr, number))
        # The time in microseconds also exceeds the numbers of records that retention has deleted.
        offset = max(highest, time.time_ns() // 1_000)
        return Renumbering.of(offset, self._select("SELECT * FROM matched ORDER BY stored"))

    def _candidates(self, pid: bytes, row: JournalRow) -> Iterator[tuple[int, int, int]]:
        """Yield matches, best first: the number, whether the ids agree, and if it was parked."""
        event_id = event_id_of(row, self._id_column)
        # A dead letter omits a large payload.
        for payload, letters_only in ((row.payload, False), (b"", True)):
            if (digest := self._digest(row._replace(payload=payload))) is None:
                continue
            key = pid, digest, letters_only
            if event_id is None:
                yield from self._rows(_ANY_ID, key)
            else:
                yield from self._rows(_WITH_ID, (*key, event_id))
                yield from self._rows(_WITH_ID, (*key, _NO_ID))
        if event_id is not None:  # left to Debezium by a cut-over
            yield from self._rows(_WITH_ID, (pid, None, False, event_id))

    def _digest(self, row: JournalRow) -> int | None:
        return self._contents.of(row) if self._contents else stored_digests(row.payload, {})[0]

    def _add_topics(
        self,
        names: Iterable[str],
        header: str,
        own: bytes | None,
        *,
        is_letter: bool,
    ) -> None:
        settings, spans = self._context.brokers.settings, self._context.whole_topics(names)
        whole = self._contents is not None
        records = read_records(
            settings, spans, contents=whole, parts=not whole, id_header=header, source=own
        )
        self._insert(
            _ADD,
            (
                (
                    one.key,
                    one.parts[0] if one.parts else one.content,
                    one.event_id,
                    one.sequence_nr,
                    is_letter,
                )
                for one in records
                if one.sequence_nr is not None
            ),
        )
