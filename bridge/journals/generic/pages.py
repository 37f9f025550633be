"""The statements of a page; `bridge.journals.generic.assembling` makes it of what they find."""

import json
from collections.abc import Iterator
from typing import Any, Final

from sqlalchemy import Text, literal_column, select, type_coerce
from sqlalchemy.sql.elements import ColumnElement

from bridge.core.id_ranges import IdRanges
from bridge.core.rows import JournalRow
from bridge.errors import OperatorError
from bridge.journals.base import PageLimits
from bridge.journals.generic.assembling import IDS_AT_ONCE, Found, page_by_id, portions
from bridge.journals.generic.session import Session
from bridge.journals.generic.tables import BridgeTables
from bridge.journals.layouts import RawRow, row_maker

__all__ = ["PageReader", "as_text", "lookups"]

_FETCHED_AT_ONCE: Final = 50
"""Rows in memory before they are judged: each may be large."""


class PageReader:
    """Reads `bridge_events`; `shown` names it in errors."""

    def __init__(self, session: Session, tables: BridgeTables, shown: str) -> None:
        self._session = session
        self._events = tables.events.c
        self._shown = shown
        self._make = row_maker(None)

    def by_id(
        self, above: int, missing: IdRanges, limits: PageLimits
    ) -> tuple[list[JournalRow], bool]:
        """See :meth:`bridge.journals.gaps.database.GapsDatabase.read`."""
        return self._given(page_by_id(self, above, missing, limits))

    def entity(
        self, persistence_id: str, first: int, last: int, limits: PageLimits
    ) -> tuple[list[JournalRow], bool]:
        """Events of one entity in the order of their numbers, and whether there are more."""
        number = self._events.sequence_nr
        wanted = (self._events.persistence_id == persistence_id) & number.between(first, last)
        return self._given(self._read(wanted, number, limits))

    def above(self, id_: int, limits: PageLimits) -> Found:
        """See :class:`bridge.journals.generic.assembling.Statements`."""
        return self._read(self._events.ordering > id_, self._events.ordering, limits)

    def among(self, ids: IdRanges, limits: PageLimits) -> Found:
        """See the protocol."""
        id_ = self._events.ordering
        return self._read(_is_one_of(id_, ids), id_, limits)

    def there(self, ids: IdRanges, limit: int) -> list[int]:
        """See the protocol."""
        id_ = self._events.ordering
        found = select(id_).where(_is_one_of(id_, ids)).order_by(id_).limit(limit)
        with self._session.transaction() as connection:
            return [int(one) for one in connection.execute(found).scalars()]

    def _given(self, found: Found) -> tuple[list[JournalRow], bool]:
        if found.fault is not None and not found.rows:
            raise found.fault
        return found.rows, found.more

    def _read(
        self, wanted: ColumnElement[bool], order: ColumnElement[Any], limits: PageLimits
    ) -> Found:
        events = self._events
        columns = (
            events.persistence_id,
            events.sequence_nr,
            events.payload,
            type_coerce(events.tags, Text),
            events.timestamp_ms,
            events.event_type,
            events.content_type,
            type_coerce(events.metadata, Text),
            order,
        )
        # One more than a page tells whether there are more.
        statement = select(*columns).where(wanted).order_by(order).limit(limits.max_rows + 1)
        options = {"stream_results": True, "max_row_buffer": _FETCHED_AT_ONCE}
        rows: list[JournalRow] = []
        room = limits.max_bytes
        with (
            self._session.transaction() as connection,
            connection.execute(statement, execution_options=options) as found,
        ):
            for pid, nr, payload, tags, time, kind, content, metadata, place in found:
                room -= len(payload or b"")
                if rows and (room < 0 or len(rows) == limits.max_rows):
                    return Found(rows, more=True)
                raw = (pid, nr, None, None, as_text(tags), time, kind, content, as_text(metadata))
                try:
                    rows.append(self._make((*raw, place), payload))
                except (ValueError, TypeError) as e:
                    return Found(rows, more=True, fault=self._fault(raw, place, e))
        return Found(rows, more=False)

    def _fault(self, raw: RawRow, place: int, why: Exception) -> OperatorError:
        return OperatorError(
            f"journal {self._shown}: row ({place},), event {raw[0]!r}/{raw[1]!r}, cannot be read: "
            f"{why}",
            "correct the row; nothing was skipped, everything before it is published",
            code="event-unreadable",
        )


def lookups(id_: ColumnElement[int], ids: IdRanges) -> Iterator[ColumnElement[bool]]:
    """Conditions that together stand for ids, the highest first.

    Each is one that every database answers by its index, whatever it believes of the table.
    """
    return (_is_one_of(id_, portion) for portion in portions(ids))


def _is_one_of(id_: ColumnElement[int], ids: IdRanges) -> ColumnElement[bool]:
    """With the numbers written out: hundreds of parameters cost the driver more than the look."""
    if ids.size > IDS_AT_ONCE:
        [(first, last)] = ids.ranges
        return id_.between(first, last)
    numbers = (str(one) for first, last in ids.ranges for one in range(first, last + 1))
    return id_.bool_op("IN")(literal_column(f"({', '.join(numbers)})"))


def as_text(value: object) -> str:
    """JSON of a column, which some drivers have read already."""
    return value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
