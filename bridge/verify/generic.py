"""A journal on any database that SQLAlchemy speaks to, as `bridge verify` sees it.

Rows are read by their ids, page by page. What is committed while they are read is told by the
cursor: it has not taken their ids, so nobody expects them.
"""

from collections.abc import Iterator, Sequence

from sqlalchemy import Text, func, select, true, type_coerce
from sqlalchemy.sql.elements import ColumnElement

from bridge.core.cursor import Cursor
from bridge.core.positions import GapsPosition
from bridge.journals.generic.session import Session
from bridge.journals.generic.tables import BridgeTables
from bridge.journals.generic.values import as_text
from bridge.journals.orderings import other_ordering
from bridge.verify.source import Numbers, RowState, SourceRow, state_by_id, text_of
from bridge.verify.tags import tag_reader

__all__ = ["GenericSource"]

_BLOCK_ROWS = 2_000


class GenericSource:
    """See :class:`bridge.verify.source.VerifySource`.

    Args:
        url: address of the server that is written to.
        cursor: where the relay stands; None: it never committed anything.
    """

    def __init__(self, url: str, tables: BridgeTables, cursor: Cursor | None) -> None:
        self._events = tables.events
        self._cursor = cursor
        for position in (cursor.position, cursor.origin) if cursor else ():
            if not isinstance(position, GapsPosition):
                raise other_ordering(self._events.fullname, position)
        self._session = Session(url, f"verifying journal {self._events.fullname}")
        self._read_tags = tag_reader(None)

    def rows(self) -> Iterator[SourceRow]:
        """See the port."""
        return self._rows(true())

    def rows_since(self, earlier: Cursor | None) -> Iterator[SourceRow]:
        """See the port."""
        position, origin = (earlier.position, earlier.origin) if earlier else (None, None)
        after = 0
        if isinstance(position, GapsPosition):
            after = position.left_out(position.highest + 1).ranges[0][0] - 1
        for id_, row in self._read(true(), after):
            if state_by_id(id_, position, origin) == RowState.PENDING:
                yield row

    def rows_of(self, entities: Sequence[bytes]) -> Iterator[SourceRow]:
        """See the port."""
        wanted = set(entities)
        return (row for row in self._rows(self._among(entities)) if row.persistence_id in wanted)

    def entities(self) -> Iterator[bytes]:
        """See the port."""
        return (row.persistence_id for row in self.rows())

    def kept_from(self, entities: Sequence[bytes]) -> Iterator[tuple[bytes, int]]:
        """See the port."""
        pid, wanted = self._events.c.persistence_id, set(entities)
        first = select(pid, func.min(self._events.c.sequence_nr)).where(self._among(entities))
        with self._session.transaction() as connection:
            found = connection.execute(first.group_by(pid)).all()
        yield from ((pid.encode(), nr) for pid, nr in found if pid.encode() in wanted)

    def purged(self, entities: Sequence[bytes], *, with_rows: bool) -> Iterator[Numbers]:  # noqa: ARG002
        """See the port; there is no outbox here."""
        return iter(())

    def close(self) -> None:
        """See the port."""
        self._session.close()

    def _among(self, entities: Sequence[bytes]) -> ColumnElement[bool]:
        texts = [text for one in entities if (text := text_of(one)) is not None]
        return self._events.c.persistence_id.in_(texts)

    def _rows(self, wanted: ColumnElement[bool]) -> Iterator[SourceRow]:
        return (row for _, row in self._read(wanted, 0))

    def _read(self, wanted: ColumnElement[bool], after: int) -> Iterator[tuple[int, SourceRow]]:
        """Rows with an id greater than `after`, and their ids."""
        events = self._events.c
        position, origin = (
            (self._cursor.position, self._cursor.origin) if self._cursor else (None,) * 2
        )
        columns = (events.ordering, events.persistence_id, events.sequence_nr)
        block = select(*columns, type_coerce(events.tags, Text)).where(wanted)
        block = block.order_by(events.ordering).limit(_BLOCK_ROWS)
        while True:
            with self._session.transaction() as connection:
                found = connection.execute(block.where(events.ordering > after)).all()
            for id_, pid, nr, tags in found:
                state = state_by_id(id_, position, origin)
                yield (
                    id_,
                    SourceRow(pid.encode(), nr, self._read_tags(as_text(tags)), state, gone=False),
                )
            if len(found) < _BLOCK_ROWS:
                return
            after = found[-1][0]
