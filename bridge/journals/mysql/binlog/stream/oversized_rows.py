"""Let a parked event's copy refer to a row that is too large to copy, and fetch that row again.

The reference has the row's digest, so a replay never takes a row that has replaced it. Each query
has its own session: the reader may be prefetching.
"""

from collections.abc import Callable, Mapping, Sequence

from bridge.core.model.limits import STAND_IN_PREFIX
from bridge.core.model.paging import PageLimits
from bridge.core.model.rows import (
    JournalRow,
    Original,
    UnreadableRow,
    original_of,
    persistence_id_bytes,
)
from bridge.journals.mysql.db.catalog import BINARY_TYPES, columns
from bridge.journals.mysql.db.column_sql import RowExpressions
from bridge.journals.mysql.db.row_fetcher import decoded
from bridge.journals.mysql.db.session import MysqlSession, connect
from bridge.journals.mysql.db.statements import load
from bridge.journals.mysql.db.table import MysqlTable, quoted
from bridge.journals.shared.log.parked_rows import BACKFILL_BYTES, event_ids, remapped, unfit
from bridge.journals.shared.rows.page_builder import Content, take_page
from bridge.journals.shared.rows.raw import RawFields

__all__ = ["WithheldRows"]

_FORMAT = "mysql-reference-1"
_GONE = "its row was too large to copy, and the table no longer has it with these `columns`"

_Originals = Callable[[Sequence[JournalRow]], Mapping[int, Original]]


class WithheldRows:
    """The queries for one journal; any thread may use it."""

    def __init__(self, url: str, table: MysqlTable, limits: PageLimits) -> None:
        self._url = url
        self._table = table
        self._limits = limits

    def originals(self, copied: _Originals, events: Sequence[JournalRow]) -> Mapping[int, Original]:
        """Return the originals of `copied`, and references for the oversized rows that it lacks."""
        partial = [one for one in events if isinstance(one, UnreadableRow) and one.is_partial]
        huge = {one.sequence_nr for one in partial if one.payload_bytes > BACKFILL_BYTES}
        others = [one for one in events if one.sequence_nr not in huge]
        found = dict(copied(others)) if others else {}
        if lacking := [one for one in partial if one.sequence_nr not in found]:
            with self._connect() as session:
                for event in lacking:
                    if reference := self._reference(session, event):
                        found[event.sequence_nr] = reference
        return found

    def fetch(self, copies: Sequence[JournalRow]) -> Sequence[JournalRow]:
        """Replace each copy that has a reference by the event of that row."""
        found = {at: original_of(copy) or {} for at, copy in enumerate(copies)}
        references = {at: one for at, one in found.items() if one.get("format") == _FORMAT}
        events = list(copies)
        if references:
            with self._connect() as session:
                for at, reference in references.items():
                    events[at] = self._event(session, copies[at], reference)
        return events

    def _reference(self, session: MysqlSession, event: JournalRow) -> Original | None:
        """Return None unless exactly one row has the event's id, key and time."""
        if not (ids := event_ids(self._table.layout, [event])):
            return None
        params = {
            "id": ids[0],
            "entity": persistence_id_bytes(event.persistence_id),
            "any_entity": event.persistence_id.startswith(STAND_IN_PREFIX),
            "time": event.timestamp_ms,
        }
        found = session.rows(self._statement(session, "find"), params)
        return {"format": _FORMAT, "id": ids[0], "key": found[0][0]} if len(found) == 1 else None

    def _event(self, session: MysqlSession, copy: JournalRow, reference: Original) -> JournalRow:
        table, limits = self._table, self._limits.event
        params = {"payload_limit": limits.payload_bytes, "text_limit": limits.metadata_bytes}
        if not (found := session.rows(self._statement(session, "fetch"), {**reference, **params})):
            return unfit(copy, _GONE)
        [(pid, time, payload_bytes, text_bytes, payload, *texts)] = found
        content = Content(int(payload_bytes), int(text_bytes), payload, *map(decoded, texts))
        time = time if table.layout.timestamp else copy.timestamp_ms
        raw = RawFields(decoded(pid), 0, timestamp_ms=time)
        return remapped(copy, take_page([raw], table.row_maker, lambda _: content, self._limits)[0])

    def _statement(self, session: MysqlSession, name: str) -> str:
        layout, found = self._table.layout, columns(session, self._table.table)
        row = RowExpressions(layout, found, "raw", copied=False)
        has_id = f"CONVERT({row.event_id} USING binary) = CONVERT(%(id)s USING binary)"
        identity = layout.identity or ""
        if identity in found and found[identity].kind not in {*BINARY_TYPES, "bit"}:
            has_id += f" AND {row.column(identity)} = %(id)s"  # so that an index is used
        return load("oversized_rows", name).format(
            journal_table=quoted(self._table.table),
            content=load("read", "content").format(tags="tags", content_type="NULL"),
            has_id=has_id,
            has_time=f"{row.event_time} = %(time)s" if layout.timestamp else "TRUE",
            key=row.listed_key,
            persistence_id=row.persistence_id,
            time=row.event_time,
            payload=row.payload,
            tags=row.tags,
            event_type=row.text(layout.event_type),
            metadata=row.metadata,
        )

    def _connect(self) -> MysqlSession:
        return connect(self._url, f"finding parked rows of journal {self._table.table}")
