"""The part of the `OutboxTable` port that PostgreSQL and MySQL share.

Their files `outbox_table.sql` have statements of the same names and results, which `_rows` runs.
"""

import re
from abc import abstractmethod
from collections.abc import Iterable, Iterator, Sequence
from itertools import batched
from typing import Any, Final

from bridge.clock import wall_clock_ms
from bridge.core.clean_up import OldRow
from bridge.core.clean_up_queue import ID_CHARACTERS, Bundle, Entries, QueuedPosition
from bridge.core.model.columns import Rows, metadata_values
from bridge.core.model.cursor import JournalIdentity
from bridge.core.model.numbering import last_number
from bridge.core.model.positions import BackfillPosition, Position
from bridge.core.model.rows import JournalRow, UnreadableRow
from bridge.journals.log.numbering import NUMBERING_KEY, Numbering
from bridge.journals.ports.outbox_table import MARKS_KEY, QUEUED_KEY, OutboxTable
from bridge.journals.shared.lazy_connection import Closeable, LazyConnection
from bridge.journals.shared.mark_values import MarkKind, mark_value
from bridge.journals.shared.restores.witness import Witness
from bridge.journals.shared.rows.mapper import RowMaker
from bridge.journals.shared.rows.raw import PAYLOAD, SIZE, RawRow
from bridge.journals.shared.state import SqlState
from bridge.journals.shared.verify.source import tag_reader
from bridge.journals.trigger.repeated_rows import UNCHECKED_KEY, UUID
from bridge.layouts import Layout, reference

__all__ = [
    "BLOCK_ROWS",
    "EVENT_ROWS",
    "INTEGER_ID",
    "TEXT_ID",
    "UNMARKED",
    "UUID_ID",
    "SqlOutboxTable",
    "whole_row",
]

BLOCK_ROWS: Final = 2_000
"""Rows of a listing that are fetched at a time."""

EVENT_ROWS: Final = 200
"""Rows that are fetched at a time with their payloads."""

# The event ids that can be compared with a column of such a type. NULL has the empty id.
INTEGER_ID: Final = re.compile("-?[0-9]{1,19}")
UUID_ID: Final = re.compile("[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
TEXT_ID: Final = re.compile(f".{{1,{ID_CHARACTERS - 1}}}", re.DOTALL)

UNMARKED: Final = "^(false|0|)$|^[01][0-9]{3}-"
"""Matches the text of an unset flag or time. Some languages write an early date for none."""

_UNSENDABLE = re.compile(r"[\0\ud800-\udfff]")

_BEFORE_ALL: Final = Bundle(-(2**63), "", "")


def whole_row(raw: RawRow, make: RowMaker, max_bytes: int) -> JournalRow:
    """Convert a row of a query that has withheld or cut the values above `max_bytes`."""
    row = make(raw, raw[PAYLOAD])
    if raw[SIZE] <= max_bytes:
        return row
    reason = "it exceeds relay.max_payload_bytes or relay.max_metadata_bytes"
    return UnreadableRow.of(row, reason, payload_bytes=raw[SIZE], tags_known=bool(row.tags))


class SqlOutboxTable[Handle: Closeable](LazyConnection[Handle], OutboxTable):
    """An `OutboxTable` over its own connection; a subclass adds the statements on the table.

    Args:
        state: the relay's rows in `bridge_state`.
        installed: those of the installation, which several relays may share.
        age_ms: see ``delete_after_ms``.
    """

    def __init__(
        self,
        state: SqlState[Handle],
        installed: SqlState[Handle],
        layout: Layout,
        age_ms: int,
        *,
        reads_log: bool,
    ) -> None:
        self._state = state
        self._installed = installed
        self._layout = layout
        self._read_tags = tag_reader(layout)
        self._id_header = reference(layout.identity or "").header
        self._age_ms = age_ms
        self._reads_log = reads_log
        self._earlier_mark: str | None = None

    def noted_marks(self) -> str | None:
        with self._session() as conn:
            return self._installed.get(conn, MARKS_KEY)

    def note_marks(self, text: str, /) -> None:
        with self._session() as conn:
            self._installed.put(conn, MARKS_KEY, text)

    def stored(self, key: str, /) -> str | None:
        with self._session() as conn:
            return self._state.get(conn, key)

    def store(self, key: str, text: str, /) -> None:
        with self._session() as conn:
            self._state.put(conn, key, text)

    def has_had_cursor(self) -> bool:
        with self._session() as conn:
            return Witness(self._state).was_committed(conn)

    def require_identity(self, identity: JournalIdentity, /) -> None:
        with self._session() as conn:
            Witness(self._state).establish(conn, identity)

    def overtaken_keys(self) -> Sequence[tuple[str, tuple[str, ...]]]:
        return [(key, self._read_tags(tags) or ()) for key, tags in self._overtaken()]

    def has_rows_without_time(self) -> bool:
        return bool(self._age_ms and self._rows("row_without_time"))

    def old_rows(self, limit: int) -> Iterator[OldRow]:
        self._forget_catalog()
        name = "old_logged_rows" if self._reads_log else "old_copied_rows"
        return self._old_rows(self._listing(name, **self._parameters(), limit=limit))

    def rows_with_ids(self, event_ids: Sequence[str]) -> Iterator[OldRow]:
        if not event_ids:
            return
        if not "".join(event_ids).isprintable():  # a bad id must not fail the others
            event_ids = [_UNSENDABLE.sub("?", event_id) for event_id in event_ids]
        usual = self._indexed_ids()
        if usual is not None and all(map(usual.fullmatch, event_ids)):
            name, step = "rows_by_id", BLOCK_ROWS
        else:  # each statement scans the table
            name, step = "rows_by_id_text", len(event_ids)
        for ids in batched(event_ids, step, strict=False):
            yield from self._old_rows(self._listing(name, ids=list(ids), age_ms=self._age_ms))

    def delete(self, rows: Sequence[OldRow]) -> int | None:
        return self._change("delete", rows)

    def mark(self, rows: Sequence[OldRow]) -> int | None:
        if rows and self._earlier_mark is None:
            self._earlier_mark = next((mark for (mark,) in self._rows("any_mark")), None)
        value = mark_value(self._layout, self._mark_kind(), self._earlier_mark, wall_clock_ms())
        return self._change("mark", rows, mark=value)

    def listed_after(self, entry: str, number: int, limit: int) -> Sequence[tuple[str, int]]:
        return self._rows("listed_after", after=entry, number=number, limit=limit)

    def prepare_entries(self) -> None:
        pass

    def entries_of(self, events: Sequence[JournalRow]) -> Entries:
        rows = Rows.of(events).readable()
        found = metadata_values(rows.metadata, self._id_header)
        event_ids = [event_id or "" for event_id in found]
        keys = self._digests(event_ids, rows.persistence_ids, rows.payloads)
        if max(map(len, event_ids), default=0) > ID_CHARACTERS:
            event_ids = [event_id[:ID_CHARACTERS] for event_id in event_ids]
        return Entries(rows.sequence_nrs, event_ids, keys, rows.tags, rows.timestamps_ms)

    def queued_position(self) -> QueuedPosition | None:
        if (text := self.stored(QUEUED_KEY)) is None:
            return None
        queued = QueuedPosition.parse(text)
        return queued if queued.log_start == self._log_start() else None

    def _log_start(self) -> int:
        return Numbering.parse(self.stored(NUMBERING_KEY)).last

    def enqueue(self, bundles: Iterable[Bundle], reached: QueuedPosition | None = None) -> None:
        for bundle in bundles:
            self._rows("enqueue", **bundle._asdict())
        if reached is not None:
            stamped = reached._replace(log_start=self._log_start())
            self._rows("store_durably", key=QUEUED_KEY, value=stamped.text)

    def bundles(self, after: Bundle | None, limit: int, *, only_due: bool) -> Sequence[Bundle]:
        time_ms, id_, _ = after or _BEFORE_ALL
        name = "due_bundles" if only_due else "bundles"
        found = self._rows(name, time_ms=time_ms, id=id_, age_ms=self._age_ms, limit=limit)
        return list(map(Bundle._make, found))

    def dequeue(self, bundles: Sequence[Bundle]) -> None:
        if bundles:
            times_ms, ids, _ = map(list, zip(*bundles, strict=True))
            self._rows("dequeue", times_ms=times_ms, ids=ids)

    def highest_read(self, position: Position) -> int:
        if isinstance(position, BackfillPosition) and position.after is None:
            return 0
        return last_number(position) if self._reads_log else self._highest_copied(position)

    @abstractmethod
    def _rows(self, name: str, **params: object) -> Sequence[tuple[Any, ...]]:
        """Execute a statement of `outbox_table.sql`."""

    @abstractmethod
    def _listing(self, name: str, **params: object) -> Iterator[Sequence[Any]]:
        """Stream the result of a statement that lists rows, with each location as one column."""

    @abstractmethod
    def _change(self, name: str, rows: Sequence[OldRow], **params: object) -> int | None:
        """Implement `delete` or `mark`."""

    @abstractmethod
    def _indexed_ids(self) -> re.Pattern[str] | None:
        """Return the event ids that `rows_by_id` finds by an index; None without an index."""

    @abstractmethod
    def _forget_catalog(self) -> None:
        """Drop what is known of the columns. Asking in each round would cost more than its rows."""

    @abstractmethod
    def _mark_kind(self) -> MarkKind:
        """Classify the column of the `sent` mark."""

    @abstractmethod
    def _digests(
        self, event_ids: Sequence[str], ids: Sequence[str], payloads: Sequence[bytes | None]
    ) -> list[str]:
        """Compute `OldRow.key` as the database does, from event id, persistence id and payload."""

    @abstractmethod
    def _overtaken(self) -> Sequence[tuple[Any, ...]]:
        """Implement `overtaken_keys`, with the tags as their column has them."""

    @abstractmethod
    def _highest_copied(self, position: Position) -> int:
        """Implement `highest_read` for the trigger."""

    def _old_rows(self, listing: Iterable[Sequence[Any]]) -> Iterator[OldRow]:
        for location, key, event_id, id_, tags, sent, null, time_ms, old, number in listing:
            yield OldRow(
                location,
                key or "",
                event_id or "",
                id_ or "",
                self._read_tags(tags) or (),
                bool(sent),
                () if number is None else (int(number),),
                bool(null),
                int(time_ms or 0),
                bool(old),
            )

    def _parameters(self) -> dict[str, object]:
        """Return the parameters of the statements that list rows."""
        with self._session() as conn:
            unchecked = int(self._installed.get(conn, UNCHECKED_KEY) or 0)
        return {"age_ms": self._age_ms, "unchecked": unchecked, "uuid": UUID}
