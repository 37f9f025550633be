"""The verify source for MySQL and MariaDB: one REPEATABLE READ snapshot of the journal."""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, groupby
from typing import Any

from bridge.core.model.cursor import Cursor
from bridge.core.model.positions import BackfillPosition, GapsPosition, Position
from bridge.journals.mysql.db.catalog import INTEGER_TYPES, columns, engine_of
from bridge.journals.mysql.db.purged_numbers import purged_numbers
from bridge.journals.mysql.db.row_fetcher import decoded
from bridge.journals.mysql.db.server import exact_collation
from bridge.journals.mysql.db.session import connect
from bridge.journals.mysql.db.state import read_state
from bridge.journals.mysql.db.statements import MysqlStatements
from bridge.journals.mysql.db.table import KEYS_TABLE, MysqlTable, quoted
from bridge.journals.mysql.setup.older_rows import reserved
from bridge.journals.mysql.setup.trigger_definitions import REPEATED
from bridge.journals.mysql.setup.unnumbered_events import all_have_keys
from bridge.journals.ports.verify import Numbers, RowState, SourceEvent, source_event, state_by_id
from bridge.journals.shared.verify.digests import MAX_TEXT_BYTES, RowContent, row_content
from bridge.journals.shared.verify.source import (
    SqlSource,
    position_and_origin,
    state_in_backfill,
    texts_of,
)

__all__ = ["BLOCK_ROWS", "MysqlSource"]

BLOCK_ROWS = 2_000
"""Rows fetched at a time."""

_MAX_WITH_ONE_KEY = 2_000
_FILE = "verify"
_AMONG = {"chosen": "persistence_id IN %(entities)s", "chosen_rows": "raw_id IN %(raw_ids)s"}

_Raw = tuple[Any, ...]
"""Persistence id, sequence number, tags, id, time, whether the row is gone, whether its copy was
purged; the payload's digest in hex, type, and time in ms."""
_ID, _GONE = 3, 5


class MysqlSource(SqlSource):
    """A `VerifySource` for the `gaps` ordering.

    Args:
        url: the primary's; a replica may lack rows that are already in the topics.
    """

    def __init__(
        self,
        url: str,
        table: MysqlTable,
        cursor: Cursor | None,
        max_payload_bytes: int | None = None,
    ) -> None:
        self._url = url
        self._table = table
        super().__init__(table.table, table.layout, cursor, has_outbox=table.install is not None)
        self._session = connect(url, f"verifying journal {table.table}")
        with self._session.closed_on_error():
            found = columns(self._session, table.table)
            self._sql = MysqlStatements(table, exact_collation(self._session), columns=found)
            self._id_column = found.get(table.layout.persistence_id[0])
            self._parts = self._fragments(max_payload_bytes)
            self._begin()

    def _accepts(self, position: Position) -> bool:
        return isinstance(position, GapsPosition | BackfillPosition)

    def _begin(self) -> None:
        """Take the snapshot."""
        self._session.rows("START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY")

    def rows(self) -> Iterator[SourceEvent]:
        return self._read(self._raw())

    def rows_since(self, earlier: Cursor | None) -> Iterator[SourceEvent]:
        position = earlier.position if earlier else None
        if isinstance(position, GapsPosition) and not self._table.is_unnumbered:
            left_out = position.left_out(position.highest + 1)
            raw = self._by_id(after=left_out.ranges[0][0] - 1)
        else:
            raw = self._raw()
        return self._read(row for row in raw if self._state(earlier, row) == RowState.PENDING)

    def rows_of(self, entities: Sequence[bytes]) -> Iterator[SourceEvent]:
        wanted = set(entities)
        found = self._read(self._raw(texts_of(entities)))
        return (row for row in found if row.persistence_id in wanted)

    def entities(self) -> Iterator[bytes]:
        return (
            pid.encode()
            for pid, _ in groupby(self._raw(digest="NULL"), key=lambda row: str(row[0]))
        )

    def kept_from(self, entities: Sequence[bytes]) -> Iterator[tuple[bytes, int]]:
        texts, wanted = texts_of(entities), set(entities)
        if not texts:
            return
        meta = f"{self._table.table}_meta"
        with_meta = (
            self._table.layout_name == "actor-ts" and engine_of(self._session, meta) is not None
        )
        with_marks = self._table.layout.skip is not None
        name = "kept_with_meta" if with_meta else "kept_with_marks" if with_marks else "kept"
        statement = self._sql.get(_FILE, name, meta=quoted(meta), **_AMONG)
        for pid, first in self._session.rows(statement, self._among(texts)):
            if pid.encode() in wanted:
                yield pid.encode(), int(first)

    def purged(self, entities: Sequence[bytes], *, with_rows: bool) -> Iterator[Numbers]:
        texts, wanted = texts_of(entities), set(entities)
        if self._table.install is None or not texts:
            return
        name = "purged" if with_rows else "purged_and_deleted"
        statement = self._sql.get(_FILE, name, **_AMONG)
        for pid, first, last in self._session.rows(statement, self._among(texts)):
            if pid.encode() in wanted:
                yield pid.encode(), int(first), int(last)
        for first, last in purged_numbers(self._session).ranges:
            yield from ((pid, first, last) for pid in entities)

    def close(self) -> None:
        self._session.close()

    def _fragments(self, max_payload_bytes: int | None) -> dict[str, str]:
        """Return the parts that the statements for rows have in common."""

        def text(value: str) -> str:
            return self._sql.get(_FILE, "text", value=value, max_bytes=str(MAX_TEXT_BYTES))

        digest = self._sql.get(_FILE, "digest", max_bytes=str(max_payload_bytes))
        return {
            "tag_bytes": text("tags"),
            "copied_tag_bytes": text(self._sql.fill("{copied_tags}")),
            "type_bytes": text("event_type"),
            "digest": "NULL" if max_payload_bytes is None else digest,
            "variant_key": "source.variant_key" if self._table.has_keys else "NULL",
            "keys_table": KEYS_TABLE if self._table.has_keys else self._sql.get(_FILE, "no_keys"),
            "native_id": self._id_as_in_journal(),
        }

    def _read(self, rows: Iterable[_Raw]) -> Iterator[SourceEvent]:
        for row in rows:
            pid, seq, tags, _, _, gone, _, digest, kind, time, *_ = row
            content = None if gone else self._content(digest, kind, time)
            state = self._state(self._cursor, row)
            yield source_event((pid, seq or 0), self._tags(tags), state, content, gone=bool(gone))

    def _tags(self, tags: bytes | None) -> tuple[str, ...] | None:
        return None if len(tags or b"") > MAX_TEXT_BYTES else self._read_tags(decoded(tags))

    def _content(
        self, digest: str | bytes | None, kind: bytes | None, time: int | None
    ) -> RowContent | None:
        if digest is None or len(kind or b"") > MAX_TEXT_BYTES:
            return None
        text = digest if isinstance(digest, str) else digest.decode()
        return row_content(self._table.layout, bytes.fromhex(text), decoded(kind), time)

    def _raw(self, entities: Sequence[str] | None = None, **parts: str) -> Iterator[_Raw]:
        """Return every row, or those of some entities and of others that compare as equal.

        Args:
            parts: replace those of `_fragments`.
        """
        if entities is not None and not entities:
            return
        if self._table.install is None:
            yield from self._by_id(0, entities, **parts)
        elif self._table.is_unnumbered:
            yield from self._unnumbered(entities, **parts)
        else:
            yield from self._by_key("journal", entities, **parts)
            yield from (row for row in self._by_id(0, entities, digest="NULL") if row[_GONE])

    def _by_key(self, name: str, entities: Sequence[str] | None, **parts: str) -> Iterator[_Raw]:
        """Return the rows of the journal that have a usable key."""

        def statement(keys: str) -> str:
            condition = self._sql.get(_FILE, keys)
            page = self._statement("page_by_key", entities, keys=condition, **parts)
            return self._statement(name, entities, page=page)

        after, at = statement("after_key"), statement("at_key")
        params = {"pid": None, "seq": 0, "limit": BLOCK_ROWS, **self._among(entities or ())}
        while True:
            found = self._session.rows(after, params)
            yield from found
            if len(found) < BLOCK_ROWS:
                return
            pid, seq, *_ = found[-1]
            params |= {"pid": self._sql.raw_id(pid), "seq": seq}
            # The page may have ended between two rows with one key.
            same_key = self._session.rows(at, {**params, "limit": _MAX_WITH_ONE_KEY})
            yield from (Counter(same_key) - Counter(found)).elements()

    def _by_id(
        self, after: int, entities: Sequence[str] | None = None, **parts: str
    ) -> Iterator[_Raw]:
        """Return the rows with an id greater than `after`."""
        name = "events" if self._table.install is None else "copies"
        statement = self._statement(name, entities, **parts)
        params = {"after": after, "limit": BLOCK_ROWS, **self._among(entities or ())}
        while True:
            found = self._session.rows(statement, params)
            yield from found
            if len(found) < BLOCK_ROWS:
                return
            params["after"] = found[-1][_ID]

    def _unnumbered(self, entities: Sequence[str] | None, **parts: str) -> Iterator[_Raw]:
        """Return rows and copies; a further column says that a row's identity is unknown."""

        def stream(name: str) -> Iterator[_Raw]:
            statement, params = (
                self._statement(name, entities, **parts),
                self._among(entities or ()),
            )
            return chain.from_iterable(self._session.blocks(statement, BLOCK_ROWS, params))

        state = read_state(self._session, "", self._table.table)
        parts["reserved"] = str(reserved(state))
        listed = all_have_keys(self._session, self._table, state)
        yield from ((*row[:-1], row[-1] or not listed) for row in stream("unnumbered"))
        yield from (row for row in stream("unnumbered_copies") if row[0] != REPEATED)

    def _statement(self, name: str, entities: Sequence[str] | None, **parts: str) -> str:
        chosen = dict.fromkeys(_AMONG, "TRUE") if entities is None else _AMONG
        return self._sql.get(_FILE, name, **(self._parts | chosen | parts))

    def _among(self, entities: Sequence[str]) -> dict[str, object]:
        return {"entities": entities, "raw_ids": [self._sql.raw_id(entity) for entity in entities]}

    def _state(self, cursor: Cursor | None, row: _Raw) -> int:
        """Return a row's state at `cursor`; a row without an id belongs to the backfill."""
        pid, seq, _, id_, time, _, purged = row[:7]
        if seq is None:
            return RowState.UNIDENTIFIED if row[-1] else RowState.NOT_COPIED
        position, origin = position_and_origin(cursor)
        if id_ is not None:
            return state_by_id(id_, position, origin)
        if isinstance(position, GapsPosition):
            # Only a relay with `start: now` has skipped the backfill.
            skipped = isinstance(origin, GapsPosition)
            if skipped:
                return RowState.BEFORE_START
            return RowState.PURGED if purged else RowState.EXPECTED
        return state_in_backfill(position, (pid, seq), time)

    def _id_as_in_journal(self) -> str:
        """Return SQL for a copy's id in the journal's own type, character set and collation."""
        column, text = self._id_column, "copied.persistence_id"
        if column is not None and column.is_binary_uuid:
            return f"UNHEX(REPLACE({text}, '-', ''))"
        if column is not None and column.kind in INTEGER_TYPES:
            return f"CAST({text} AS {'UNSIGNED' if 'unsigned' in column.declared else 'SIGNED'})"
        if column is None or column.collation is None:
            return text
        return f"CONVERT({text} USING {column.charset}) COLLATE {column.collation}"
