"""The verify source for SQLite: one read transaction on the journal."""

import json
import sqlite3
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from bridge.core.model.cursor import Cursor
from bridge.core.model.positions import GapsPosition, Position, SequencePosition, WindowPosition
from bridge.core.model.rows import persistence_id_bytes
from bridge.errors import SetupError
from bridge.journals.ports.verify import Numbers, RowState, SourceEvent, source_event
from bridge.journals.shared.named_sql import named_statements
from bridge.journals.shared.verify.digests import MAX_TEXT_BYTES, payload_digest, row_content
from bridge.journals.shared.verify.source import (
    SqlSource,
    position_and_origin,
    state_in_backfill,
    texts_of,
)
from bridge.journals.sqlite.db.connection import sqlite_error
from bridge.journals.sqlite.db.functions import add_functions
from bridge.journals.sqlite.db.required_columns import has_text_ids, without_rowid
from bridge.journals.sqlite.db.table import SqliteTable, quoted

__all__ = ["SqliteSource"]

_SQL = named_statements("bridge.journals.sqlite", "verify")

_Raw = tuple[Any, ...]
"""Persistence id, sequence number, tags, ordering, time, whether the row is gone, whether its copy
was purged; `_PayloadDigests.column`, type, and time in ms."""


class SqliteSource(SqlSource):
    """A `VerifySource` that opens the file read-only."""

    def __init__(
        self,
        file: Path,
        table: SqliteTable,
        cursor: Cursor | None,
        max_payload_bytes: int | None = None,
    ) -> None:
        name, has_outbox = f"{file} {table.table}", table.install is not None
        super().__init__(name, table.layout, cursor, has_outbox=has_outbox)
        self._table = table
        self._meta = f"{table.table}_meta"

        with self._errors(), ExitStack() as on_failure:
            uri = f"{file.absolute().as_uri()}?mode=ro"
            self._db = sqlite3.connect(uri, uri=True, isolation_level=None)
            on_failure.callback(self._db.close)
            self._db.execute("BEGIN")
            self._db.execute("SELECT 1 FROM sqlite_master").fetchone()  # takes the snapshot
            add_functions(self._db)
            self._digests = _PayloadDigests(self._db, table, max_payload_bytes)
            with_rowid = not without_rowid(self._db, table.table)
            self._all_rows = journal = table.source_with_rowid if with_rowid else table.source
            if has_text_ids(self._db, table):
                journal = table.indexed_source(with_rowid=with_rowid)
            self._names = {
                "journal": journal,
                "payload": self._digests.column,
                "tags": _SQL["text"].format(column="tags", max_bytes=MAX_TEXT_BYTES),
                "event_type": _SQL["text"].format(column="event_type", max_bytes=MAX_TEXT_BYTES),
                "meta": quoted(self._meta),
                "is_repeat": table.sql("read", "is_repeat"),
                "key": table.key,
                "number": table.sql("read", "number"),
            }
            on_failure.pop_all()

    def rows(self) -> Iterator[SourceEvent]:
        return self._read(self._raw())

    def rows_since(self, earlier: Cursor | None) -> Iterator[SourceEvent]:
        if earlier is not None and isinstance(earlier.position, SequencePosition):
            return self._read(self._raw(since=f"ordering > {earlier.position.after}"))
        raw = self._raw()
        return self._read(row for row in raw if _state(earlier, row) == RowState.PENDING)

    def rows_of(self, entities: Sequence[bytes]) -> Iterator[SourceEvent]:
        return self._read(self._raw(_SQL["among"], entities=entities))

    def entities(self) -> Iterator[bytes]:
        for name in ("{journal}", *(["bridge_outbox"] if self._table.install else [])):
            for (pid,) in self._stream(f"SELECT DISTINCT {{key}} FROM {name} AS source"):
                yield persistence_id_bytes(pid)

    def kept_from(self, entities: Sequence[bytes]) -> Iterator[tuple[bytes, int]]:
        with self._errors():
            found = self._db.execute(_SQL["has_table"], [self._meta]).fetchone()
        with_meta = found is not None and self._table.layout_name == "actor-ts"
        statement = _SQL["kept_with_meta"] if with_meta else _SQL["kept"]
        for pid, first in self._stream(statement, _SQL["among"], entities=entities):
            if isinstance(first, int):
                yield persistence_id_bytes(pid), first

    def purged(self, entities: Sequence[bytes], *, with_rows: bool) -> Iterator[Numbers]:
        if self._table.install is not None:
            statement = _SQL["purged"] if with_rows else _SQL["purged_and_deleted"]
            for pid, first, last in self._stream(statement, _SQL["among"], entities=entities):
                yield persistence_id_bytes(pid), first, last

    def close(self) -> None:
        self._db.close()

    def _accepts(self, position: Position) -> bool:
        return not isinstance(position, WindowPosition | GapsPosition)

    def _raw(
        self, chosen: str = "true", since: str = "true", entities: Sequence[bytes] = ()
    ) -> Iterator[_Raw]:
        statement = _SQL["rows_and_copies"] if self._table.install else _SQL["events"]
        return self._stream(statement, chosen, since, entities)

    def _read(self, rows: Iterable[_Raw]) -> Iterator[SourceEvent]:
        for row in rows:
            pid, seq, tags, _, _, gone, _, payload, kind, time = row
            content = None
            if not gone and kind != 0:
                with self._errors():
                    digest = self._digests.of(payload)
                content = row_content(self._table.layout, digest, kind, time)
            known = None if tags == 0 else self._read_tags(tags)
            state = _state(self._cursor, row)
            yield source_event((pid, seq), known, state, content, gone=bool(gone))

    def _stream(
        self,
        statement: str,
        chosen: str = "true",
        since: str = "true",
        entities: Sequence[bytes] = (),
    ) -> Iterator[_Raw]:
        # By the index, a row without a usable key would not match its copy.
        rows = self._all_rows if chosen == since == "true" else self._names["journal"]
        text = statement.format(**self._names, rows=rows, entities=chosen, since=since)
        ids = json.dumps(texts_of(entities))
        with self._errors():
            yield from self._db.execute(text, {"entities": ids})

    @contextmanager
    def _errors(self) -> Iterator[None]:
        doing = f"SQLite: verifying journal {self._display_name}"
        try:
            yield
        except sqlite3.OperationalError as e:
            if "no such" in str(e):
                raise SetupError(
                    f"{doing}: {e}",
                    "run `bridge init`, or correct table and layout",
                    code="journal-unfit",
                ) from e
            raise sqlite_error(e, f"verifying journal {self._display_name}") from e
        except sqlite3.DatabaseError as e:
            raise SetupError(
                f"{doing}: {e}", "check that the url names the journal's file", code="journal-unfit"
            ) from e


def _state(cursor: Cursor | None, row: _Raw) -> int:
    """Return a row's state at `cursor`."""
    pid, seq, _, ordering, time, _, purged = row[:7]
    position, origin = position_and_origin(cursor)
    began = origin.after if isinstance(origin, SequencePosition) else 0
    if ordering is not None and ordering <= began:
        return RowState.BEFORE_START
    if isinstance(position, SequencePosition):
        if ordering is not None:
            return RowState.EXPECTED if ordering <= position.after else RowState.PENDING
        if began:
            return RowState.BEFORE_START
        return RowState.PURGED if purged else RowState.EXPECTED
    return state_in_backfill(position, (pid, seq), time) if ordering is None else RowState.PENDING


class _PayloadDigests:
    """Hashes payloads up to a size.

    SQLite has no hash function, and before 3.43 it loads a whole string to measure it. A BLOB
    handle knows the size without that.

    Args:
        max_bytes: None: no payload is read.

    Attributes:
        column: SQL for the argument of `of`: a rowid, the payload, '' for NULL, or NULL.
    """

    def __init__(self, db: sqlite3.Connection, table: SqliteTable, max_bytes: int | None) -> None:
        self._db = db
        self._stored_in = (table.table, table.layout.payload)
        self._max_bytes = max_bytes or 0
        self.column = "NULL"
        if max_bytes is None:
            return
        utf8 = table.sql("read", "utf8", value="payload")
        self.column = _SQL["payload"].format(max_bytes=max_bytes, utf8=utf8)
        is_utf8 = db.execute("PRAGMA encoding").fetchone() == ("UTF-8",)
        generated = db.execute(_SQL["generated_columns"], [table.table]).fetchone()
        # A handle gives the stored bytes, and cannot open every table.
        if is_utf8 and not generated and not without_rowid(db, table.table):
            self.column = _SQL["payload_by_handle"].format(selected=self.column)

    def of(self, selected: int | bytes | str | None) -> bytes | None:
        """Return the digest of a row's payload; None if it is too large."""
        if isinstance(selected, int):
            with self._db.blobopen(*self._stored_in, selected, readonly=True) as blob:
                return payload_digest(blob.read()) if len(blob) <= self._max_bytes else None
        if selected is None:
            return None
        return payload_digest(selected if isinstance(selected, bytes) else None)
