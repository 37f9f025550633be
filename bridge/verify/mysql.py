"""A MySQL or MariaDB journal as one repeatable-read snapshot shows it."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import groupby
from typing import Any, ClassVar

from bridge.core.cursor import Cursor
from bridge.core.positions import GapsPosition, HistoryPosition, Position
from bridge.journals.mysql.catalog import INTEGER_TYPES, columns, engine_of
from bridge.journals.mysql.server import exact_collation
from bridge.journals.mysql.session import connect
from bridge.journals.mysql.statements import Statements
from bridge.journals.mysql.table import MysqlTable, quoted
from bridge.journals.orderings import other_ordering
from bridge.verify.source import Numbers, RowState, SourceRow, state_by_id, text_of
from bridge.verify.tags import tag_reader

__all__ = ["BLOCK_ROWS", "MysqlSource", "state_in_history"]

BLOCK_ROWS = 5_000
"""Rows fetched at a time."""

_FILE = "verify"
_AMONG = {"chosen": "persistence_id IN %(entities)s", "chosen_rows": "raw_id IN %(raw_ids)s"}

_Raw = tuple[Any, ...]
"""Persistence id, sequence number, tags, id, time, whether the row is gone, and whether its copy
was purged."""


class MysqlSource:
    """See :class:`bridge.verify.source.VerifySource`.

    Args:
        url: address of the primary; a replica may not have yet what is in the topics.
        cursor: where the relay stands; None: it never committed anything.
    """

    _positions: ClassVar[tuple[type, ...]] = (GapsPosition, HistoryPosition)

    def __init__(self, url: str, table: MysqlTable, cursor: Cursor | None) -> None:
        self._table = table
        self._read_tags = tag_reader(table.shape)
        self._cursor = cursor
        for position in (cursor.position, cursor.origin) if cursor else ():
            if not isinstance(position, self._positions):
                raise other_ordering(table.table, position)
        self._session = connect(url, f"verifying journal {table.table}")
        try:
            found = columns(self._session, table.table)
            self._sql = Statements(table, exact_collation(self._session), columns=found)
            self._id_column = found.get(table.shape.persistence_id[0]) if table.shape else None
            self._native_id = self._id_as_in_journal()
            self._begin()
        except BaseException:
            self._session.close()
            raise

    def _begin(self) -> None:
        """Take the snapshot."""
        self._session.rows("START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY")

    def rows(self) -> Iterator[SourceRow]:
        """See the port."""
        return self._read(self._raw())

    def rows_since(self, earlier: Cursor | None) -> Iterator[SourceRow]:
        """See the port."""
        position = earlier.position if earlier else None
        if isinstance(position, GapsPosition):
            left_out = position.left_out(position.highest + 1)
            raw = self._by_id(after=left_out.ranges[0][0] - 1)
        else:
            raw = self._raw()
        return self._read(row for row in raw if self._state(earlier, row) == RowState.PENDING)

    def rows_of(self, entities: Sequence[bytes]) -> Iterator[SourceRow]:
        """See the port."""
        wanted = set(entities)
        found = self._read(self._raw(_texts(entities)))
        return (row for row in found if row.persistence_id in wanted)

    def entities(self) -> Iterator[bytes]:
        """See the port."""
        return (pid.encode() for pid, _ in groupby(self._raw(), key=lambda row: str(row[0])))

    def kept_from(self, entities: Sequence[bytes]) -> Iterator[tuple[bytes, int]]:
        """See the port."""
        texts, wanted = _texts(entities), set(entities)
        if not texts:
            return
        meta = f"{self._table.table}_meta"
        with_meta = self._table.layout == "actor-ts" and engine_of(self._session, meta) is not None
        with_marks = self._table.shape is not None and self._table.shape.skip is not None
        name = "kept_with_meta" if with_meta else "kept_with_marks" if with_marks else "kept"
        statement = self._sql.get(_FILE, name, meta=quoted(meta), **_AMONG)
        for pid, first in self._session.rows(statement, self._among(texts)):
            if pid.encode() in wanted:
                yield pid.encode(), int(first)

    def purged(self, entities: Sequence[bytes], *, with_rows: bool) -> Iterator[Numbers]:
        """See the port."""
        texts, wanted = _texts(entities), set(entities)
        if self._table.install is None or not texts:
            return
        name = "purged" if with_rows else "purged_and_deleted"
        statement = self._sql.get(_FILE, name, **_AMONG)
        for pid, first, last in self._session.rows(statement, self._among(texts)):
            if pid.encode() in wanted:
                yield pid.encode(), int(first), int(last)

    def close(self) -> None:
        """See the port."""
        self._session.close()

    def _read(self, rows: Iterable[_Raw]) -> Iterator[SourceRow]:
        for row in rows:
            pid, seq, tags, _, _, gone, _ = row
            state = self._state(self._cursor, row)
            yield SourceRow(pid.encode(), seq, self._read_tags(tags), state, bool(gone))

    def _raw(self, entities: Sequence[str] | None = None) -> Iterator[_Raw]:
        """Every row, or those of some entities, and of others that the journal takes for equal."""
        if self._table.install is None:
            yield from self._by_id(entities=entities)
            return
        yield from self._by_key("journal", entities)
        yield from (row for row in self._by_id(entities=entities) if row[5])

    def _by_key(self, name: str, entities: Sequence[str] | None) -> Iterator[_Raw]:
        """The rows of the journal that have a usable key."""

        def place_of(row: _Raw) -> dict[str, object]:
            return {"pid": self._sql.raw_id(row[0]), "seq": row[1]}

        return self._pages(name, {"pid": None, "seq": 0}, place_of, entities)

    def _among(self, entities: Sequence[str]) -> dict[str, object]:
        return {"entities": entities, "raw_ids": [self._sql.raw_id(one) for one in entities]}

    def _by_id(self, after: int = 0, entities: Sequence[str] | None = None) -> Iterator[_Raw]:
        """The rows with an id greater than `after`."""
        name = "events" if self._table.install is None else "copies"
        return self._pages(name, {"after": after}, lambda row: {"after": row[3]}, entities)

    def _pages(
        self,
        name: str,
        place: dict[str, object],
        place_of: Callable[[_Raw], dict[str, object]],
        entities: Sequence[str] | None,
    ) -> Iterator[_Raw]:
        if entities is not None and not entities:
            return
        chosen = dict.fromkeys(_AMONG, "TRUE") if entities is None else _AMONG
        statement = self._sql.get(_FILE, name, native_id=self._native_id, **chosen)
        while True:
            params = {**place, **self._among(entities or ()), "limit": BLOCK_ROWS}
            found = self._session.rows(statement, params)
            yield from found
            if len(found) < BLOCK_ROWS:
                return
            place = place_of(found[-1])

    def _state(self, cursor: Cursor | None, row: _Raw) -> int:
        return _state_by_id(cursor, row)

    def _id_as_in_journal(self) -> str:
        """The id of a copy in the journal's own character set and collation."""
        column, text = self._id_column, "copied.persistence_id"
        if column is not None and column.is_binary_uuid:
            return f"UNHEX(REPLACE({text}, '-', ''))"
        if column is not None and column.kind in INTEGER_TYPES:
            return f"CAST({text} AS {'UNSIGNED' if 'unsigned' in column.declared else 'SIGNED'})"
        if column is None or column.collation is None:
            return text
        return f"CONVERT({text} USING {column.charset}) COLLATE {column.collation}"


def _texts(entities: Sequence[bytes]) -> list[str]:
    return [text for one in entities if (text := text_of(one)) is not None]


def _state_by_id(cursor: Cursor | None, row: _Raw) -> int:
    """State of a row as `cursor` tells it; one without an id is from before the installation."""
    pid, seq, _, id_, time, _, purged = row
    position, origin = (cursor.position, cursor.origin) if cursor else (None, None)
    if id_ is not None:
        return state_by_id(id_, position, origin)
    if isinstance(position, GapsPosition):
        # Only a relay that was to begin at its start has never looked at the history.
        never_meant = isinstance(origin, GapsPosition)
        if never_meant:
            return RowState.BEFORE_START
        return RowState.PURGED if purged else RowState.EXPECTED
    return state_in_history(position, (pid, seq), time)


def state_in_history(position: Position | None, key: tuple[str, int], time: int) -> int:
    """State of a row of the history, by a position that is not behind it."""
    if not isinstance(position, HistoryPosition) or position.after is None:
        return RowState.PENDING
    place = key if position.by_entity else (time, *key)
    # The database sorts by code points, as Python does.
    return RowState.EXPECTED if place <= position.after else RowState.PENDING
