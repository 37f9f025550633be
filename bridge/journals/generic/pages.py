"""The portable queries from which `page_assembly` builds a page."""

from collections.abc import Iterator, Sequence
from functools import cache, partial
from typing import Any, Final

from sqlalchemy import case, literal_column, select
from sqlalchemy.sql.elements import ColumnElement

from bridge.core.model.id_ranges import IdRanges
from bridge.core.model.limits import EventLimits
from bridge.core.model.rows import JournalRow
from bridge.journals.generic.page_assembly import IDS_AT_ONCE, IdPage, page_by_id, portions
from bridge.journals.generic.session import GenericSession
from bridge.journals.generic.tables import BridgeTables
from bridge.journals.generic.values import as_bytes, as_text, size_of, unparsed
from bridge.journals.ports.journal import PageLimits
from bridge.journals.shared.rows.mapper import RowMapper
from bridge.journals.shared.rows.page_builder import Content, take_page
from bridge.journals.shared.rows.raw import RawRow
from bridge.layouts import BRIDGE

__all__ = ["GenericPageReader", "lookups"]

_FETCHED_AT_ONCE: Final = 50
"""Rows that are buffered before their sizes are checked; each may be large."""

_TEXTS: Final = ("tags", "event_type", "content_type", "metadata")


class GenericPageReader:
    """Reads `bridge_events`."""

    def __init__(self, session: GenericSession, tables: BridgeTables) -> None:
        self._session = session
        self._events = tables.events.c
        self._make = RowMapper(BRIDGE)
        self._selected = cache(self._content_columns)

    def by_id(
        self, above: int, missing: IdRanges, limits: PageLimits
    ) -> tuple[Sequence[JournalRow], bool]:
        """Implement `GapsDatabase.read`."""
        found = page_by_id(self, above, missing, limits)
        return found.rows, found.more

    def entity(
        self, persistence_id: str, first: int, last: int, limits: PageLimits
    ) -> tuple[Sequence[JournalRow], bool]:
        """Return a page of an entity's events in sequence number order, and whether more follow."""
        number = self._events.sequence_nr
        wanted = (self._events.persistence_id == persistence_id) & number.between(first, last)
        found = self._read(wanted, number, limits)
        return found.rows, found.more

    def above(self, id_: int, limits: PageLimits) -> IdPage:
        return self._read(self._events.ordering > id_, self._events.ordering, limits)

    def among(self, ids: IdRanges, limits: PageLimits) -> IdPage:
        id_ = self._events.ordering
        return self._read(_is_one_of(id_, ids), id_, limits)

    def existing_ids(self, ids: IdRanges, limit: int) -> list[int]:
        id_ = self._events.ordering
        found = select(id_).where(_is_one_of(id_, ids)).order_by(id_).limit(limit)
        with self._session.transaction() as connection:
            return [int(row_id) for row_id in connection.execute(found).scalars()]

    def _read(
        self, wanted: ColumnElement[bool], order: ColumnElement[Any], limits: PageLimits
    ) -> IdPage:
        while True:
            found = self._raw_rows(wanted, order, limits)
            rows, used = take_page(found, self._make, partial(self._content, limits.event), limits)
            if len(rows) == used:  # else a row was deleted meanwhile
                return IdPage(rows, more=used < len(found))

    def _raw_rows(
        self, wanted: ColumnElement[bool], order: ColumnElement[Any], limits: PageLimits
    ) -> list[RawRow]:
        """Return a page of rows and the next one; some drivers allow one open result only."""
        events, inline = self._events, max(1024, limits.max_bytes // _FETCHED_AT_ONCE)
        pid = unparsed(events.persistence_id, self._session.dialect)
        columns = (pid, events.sequence_nr, events.timestamp_ms, events.ordering)
        statement = select(*columns, *self._selected(inline, inline)).where(wanted)
        statement = statement.order_by(order).limit(limits.max_rows + 1)
        options = {"stream_results": True, "max_row_buffer": _FETCHED_AT_ONCE}
        rows: list[RawRow] = []
        room = limits.max_bytes
        with (
            self._session.transaction() as connection,
            connection.execute(statement, execution_options=options) as found,
        ):
            for id_, number, time, sort_key, *selected in found:
                payload_bytes, metadata_bytes, payload, tags, *rest = _as_content(selected)
                size = len(text := as_text(id_)) + payload_bytes + metadata_bytes
                whole = payload if metadata_bytes <= inline else None
                rows.append((text, number, whole, size, tags, time, *rest, sort_key))
                room -= size
                if room < 0 and len(rows) > 1:
                    break
        return rows

    def _content(self, limits: EventLimits, raw: RawRow) -> Content | None:
        statement = select(*self._selected(limits.payload_bytes, limits.metadata_bytes))
        with self._session.transaction() as connection:
            found = connection.execute(statement.where(self._events.ordering == raw[-1])).first()
        return None if found is None else _as_content(found)

    def _content_columns(self, payload_bytes: int, text_bytes: int) -> list[ColumnElement[Any]]:
        """Return the columns of a `Content`, each NULL if it is larger than its limit."""
        dialect, limits = self._session.dialect, dict.fromkeys(_TEXTS, text_bytes)
        limits = {"payload": payload_bytes, **limits}
        sizes = {name: size_of(self._events[name], dialect) for name in limits}
        first, *others = (sizes[name] for name in _TEXTS)
        values = [
            case((sizes[name] <= limit, unparsed(self._events[name], dialect)))
            for name, limit in limits.items()
        ]
        return [sizes["payload"], sum(others, first), *values]


def _as_content(selected: Sequence[Any]) -> Content:
    payload_bytes, metadata_bytes, payload, *texts = selected
    return Content(
        int(payload_bytes),
        int(metadata_bytes),
        None if payload is None else as_bytes(payload),
        *(None if text is None else as_text(text) for text in texts),
    )


def lookups(id_: ColumnElement[int], ids: IdRanges) -> Iterator[ColumnElement[bool]]:
    """Yield conditions that together cover the ids, the highest first.

    Every database uses its index for each of them, whatever its statistics say.
    """
    return (_is_one_of(id_, portion) for portion in portions(ids))


def _is_one_of(id_: ColumnElement[int], ids: IdRanges) -> ColumnElement[bool]:
    """Use literals: hundreds of parameters cost the driver more than the lookup itself."""
    if ids.size > IDS_AT_ONCE:
        [(first, last)] = ids.ranges
        return id_.between(first, last)
    numbers = (str(row_id) for first, last in ids.ranges for row_id in range(first, last + 1))
    return id_.bool_op("IN")(literal_column(f"({', '.join(numbers)})"))
