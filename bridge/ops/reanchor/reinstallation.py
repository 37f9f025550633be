"""Recognize the events of an earlier installation among those that a new trigger has numbered.

A record need not carry its row's id, so events are matched by key, payload, type and time, and by
the event id if both sides have one. Equal events of one key are matched in their order.
"""

import time
from collections.abc import Iterable, Iterator

from bridge.core.model.rows import JournalRow, persistence_id_bytes
from bridge.envelope.cut_over import CutOver, event_id_digest
from bridge.envelope.digest import RowDigests, stored_digests
from bridge.journals.shared.trigger.renumbering import Renumbering
from bridge.ops.audit.journal_rows import event_id_of, id_column, id_header
from bridge.ops.audit.temp_database import TempDatabase
from bridge.ops.audit.topics import read_records
from bridge.ops.context import JournalContext

__all__ = ["EarlierEvents"]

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
