"""The verify source in portable SQL.

Rows are read by id, page by page, without one snapshot. A row that is committed meanwhile has an id
that the cursor has not read, so it counts as pending.
"""

from collections.abc import Iterator, Sequence
from typing import Any

from sqlalchemy import case, func, null, select, true
from sqlalchemy.sql.elements import ColumnElement

from bridge.core.model.cursor import Cursor
from bridge.core.model.positions import GapsPosition
from bridge.journals.generic.session import GenericSession
from bridge.journals.generic.tables import BridgeTables
from bridge.journals.generic.values import as_bytes, as_text, row_key, size_of, unparsed
from bridge.journals.ports.verify import (
    Numbers,
    RowState,
    SourceEvent,
    source_event,
    state_by_id,
    text_of,
)
from bridge.journals.shared.messages import wrong_ordering
from bridge.journals.shared.verify.digests import MAX_TEXT_BYTES, payload_digest, row_content
from bridge.journals.shared.verify.source import tag_reader
from bridge.layouts import BRIDGE

__all__ = ["GenericSource"]

_BLOCK_ROWS = 1_000
_INLINE_BYTES = 16_384
"""A larger payload is fetched alone."""


class GenericSource:
    """A `VerifySource` on the primary; `cursor` is None if the relay has never committed."""

    has_outbox = False

    def __init__(
        self,
        url: str,
        tables: BridgeTables,
        cursor: Cursor | None,
        max_payload_bytes: int | None = None,
    ) -> None:
        self._max_payload_bytes = max_payload_bytes
        self._events = tables.events
        self._cursor = cursor
        for position in (cursor.position, cursor.origin) if cursor else ():
            if not isinstance(position, GapsPosition):
                raise wrong_ordering(self._events.fullname, position)
        self._session = GenericSession(url, f"verifying journal {self._events.fullname}")
        self._read_tags = tag_reader(BRIDGE)

    def rows(self) -> Iterator[SourceEvent]:
        return self._rows(true())

    def rows_since(self, earlier: Cursor | None) -> Iterator[SourceEvent]:
        position, origin = (earlier.position, earlier.origin) if earlier else (None, None)
        after = 0
        if isinstance(position, GapsPosition):
            after = position.left_out(position.highest + 1).ranges[0][0] - 1
        for id_, row in self._read(true(), after):
            if state_by_id(id_, position, origin) == RowState.PENDING:
                yield row

    def rows_of(self, entities: Sequence[bytes]) -> Iterator[SourceEvent]:
        wanted = set(entities)
        return (row for row in self._rows(self._among(entities)) if row.persistence_id in wanted)

    def entities(self) -> Iterator[bytes]:
        return (row.persistence_id for _, row in self._read(true(), 0, contents=False))

    def kept_from(self, entities: Sequence[bytes]) -> Iterator[tuple[bytes, int]]:
        pid, wanted = self._events.c.persistence_id, set(entities)
        first = select(pid, func.min(self._events.c.sequence_nr)).where(self._among(entities))
        with self._session.transaction() as connection:
            found = connection.execute(first.group_by(pid)).all()
        yield from ((pid.encode(), nr) for pid, nr in found if pid.encode() in wanted)

    def purged(self, entities: Sequence[bytes], *, with_rows: bool) -> Iterator[Numbers]:  # noqa: ARG002
        return iter(())

    def close(self) -> None:
        self._session.close()

    def _among(self, entities: Sequence[bytes]) -> ColumnElement[bool]:
        texts = [text for entity in entities if (text := text_of(entity)) is not None]
        return self._events.c.persistence_id.in_(texts)

    def _bounded(self, name: str, max_bytes: int) -> tuple[ColumnElement[Any], ColumnElement[Any]]:
        """Return a column's size, and its value unless that is larger."""
        column, dialect = self._events.c[name], self._session.dialect
        size = size_of(column, dialect)
        return size, case((size <= max_bytes, unparsed(column, dialect)))

    def _digest(self, id_: int, payload: object, size: int) -> bytes | None:
        if size > _INLINE_BYTES:
            alone = select(self._bounded("payload", size)[1]).where(self._events.c.ordering == id_)
            with self._session.transaction() as connection:
                payload = connection.execute(alone).scalar()
            if payload is None:
                return None  # deleted or replaced meanwhile
        return payload_digest(None if payload is None else as_bytes(payload))

    def _rows(self, wanted: ColumnElement[bool]) -> Iterator[SourceEvent]:
        return (row for _, row in self._read(wanted, 0))

    def _read(
        self, wanted: ColumnElement[bool], after: int, *, contents: bool = True
    ) -> Iterator[tuple[int, SourceEvent]]:
        """Yield the rows with an id greater than `after`, with their ids."""
        events = self._events.c
        position, origin = (
            (self._cursor.position, self._cursor.origin) if self._cursor else (None,) * 2
        )
        limit, dialect = self._max_payload_bytes if contents else None, self._session.dialect
        block = select(
            events.ordering,
            unparsed(events.persistence_id, dialect),
            events.sequence_nr,
            events.timestamp_ms,
            *self._bounded("tags", MAX_TEXT_BYTES),
            *self._bounded("event_type", MAX_TEXT_BYTES),
            *((null(), null()) if limit is None else self._bounded("payload", _INLINE_BYTES)),
        ).where(wanted)
        block = block.order_by(events.ordering).limit(_BLOCK_ROWS)
        while True:
            with self._session.transaction() as connection:
                found = connection.execute(block.where(events.ordering > after)).all()
            for id_, pid, nr, time, tags_size, tags, kind_size, kind, size, payload in found:
                content = known = None
                if limit is not None and size <= limit and kind_size <= MAX_TEXT_BYTES:
                    digest = self._digest(id_, payload, size)
                    content = row_content(BRIDGE, digest, kind and as_text(kind), time)
                if tags_size <= MAX_TEXT_BYTES:
                    known = self._read_tags(None if tags is None else as_text(tags))
                state = state_by_id(id_, position, origin)
                yield id_, source_event(row_key(pid, nr), known, state, content)
            if len(found) < _BLOCK_ROWS:
                return
            after = found[-1][0]
