"""The verify source for SQLite: one read transaction on the journal."""

import json
import sqlite3
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from bridge.core.model.cursor import Cursor
from bridge.core.model.positions import (
    BackfillPosition,
    GapsPosition,
    Position,
    SequencePosition,
    WindowPosition,
)
from bridge.errors import SetupError
from bridge.journals.ports.verify import Numbers, RowState, SourceEvent, source_event, text_of
from bridge.journals.shared.messages import wrong_ordering
from bridge.journals.shared.verify_digests import MAX_TEXT_BYTES, row_content
from bridge.journals.shared.verify_tags import tag_reader
from bridge.journals.sqlite.db.connection import sqlite_error
from bridge.journals.sqlite.db.functions import add_functions
from bridge.journals.sqlite.db.required_columns import has_text_ids, without_rowid
from bridge.journals.sqlite.db.table import SqliteTable, quoted
from bridge.journals.sqlite.polling.verify_payloads import PayloadDigests

__all__ = ["SqliteSource"]

_BRIDGE = """
SELECT {key}, {number}, {tags}, ordering, NULL, 0, 0, {payload}, {event_type}, timestamp_ms
FROM (SELECT *, ordering AS row_id FROM bridge_events)
WHERE {entities} AND {since}
"""
# A copy without its row was committed too: the application deleted the row, possibly before it was
# relayed.
_OUTBOX = """
SELECT {key}, {number}, {tags}, o.ordering, j.moment, 0,
       o.ordering IS NULL AND EXISTS (
         SELECT 1 FROM bridge_purged AS p WHERE p.persistence_id = j.persistence_id
         AND j.sequence_nr BETWEEN p.first_nr AND p.last_nr),
       {payload}, {event_type}, "timestamp"
FROM {rows} AS j
LEFT JOIN (SELECT persistence_id, sequence_nr, ordering FROM bridge_outbox) AS o
USING (persistence_id, sequence_nr)
WHERE {entities} AND {since}
UNION ALL
SELECT {key}, {number}, {tags}, ordering, NULL, 1, 0, NULL, NULL, NULL FROM bridge_outbox AS o
WHERE {entities} AND {since} AND NOT EXISTS (
  SELECT 1 FROM {journal} AS j
  WHERE j.persistence_id = o.persistence_id AND j.sequence_nr = o.sequence_nr)
"""
# A string, or 0 in place of one that is too long.
_TEXT = (
    "CASE WHEN length(CAST({column} AS BLOB)) > {max_bytes} THEN 0 ELSE CAST({column} AS TEXT) END"
)
_AMONG = "persistence_id IN (SELECT value FROM json_each(:entities))"
_PURGED = "SELECT persistence_id, first_nr, last_nr FROM bridge_purged WHERE {entities}"
# Purged events without a row: between two rows of their entity, after its last one, or all of it.
_PURGED_AND_DELETED = """
WITH noted AS (SELECT * FROM bridge_purged WHERE {entities}),
     kept AS (SELECT persistence_id, sequence_nr FROM {journal} AS j WHERE {entities}),
     gaps AS (
  SELECT persistence_id, sequence_nr + 1 AS first_nr,
         coalesce(lead(sequence_nr) OVER (PARTITION BY persistence_id ORDER BY sequence_nr) - 1,
                  9223372036854775807) AS last_nr
  FROM kept
)
SELECT noted.persistence_id, max(noted.first_nr, gaps.first_nr), min(noted.last_nr, gaps.last_nr)
FROM noted JOIN gaps ON gaps.persistence_id = noted.persistence_id
                    AND gaps.first_nr <= noted.last_nr AND gaps.last_nr >= noted.first_nr
WHERE gaps.first_nr <= gaps.last_nr
UNION ALL
SELECT persistence_id, first_nr, last_nr FROM noted
WHERE NOT EXISTS (SELECT 1 FROM kept WHERE kept.persistence_id = noted.persistence_id)
"""
_KEPT = """
SELECT persistence_id, min(sequence_nr) FROM {journal} AS j WHERE {entities} GROUP BY persistence_id
"""
_KEPT_WITH_META = """
SELECT persistence_id, max(first)
FROM (SELECT persistence_id, min(sequence_nr) AS first FROM {journal} AS j GROUP BY persistence_id
      UNION ALL SELECT persistence_id, deleted_to + 1 FROM {meta})
WHERE {entities} GROUP BY persistence_id
"""


_Raw = tuple[Any, ...]
"""Persistence id, sequence number, tags, ordering, time, whether the row is gone, whether its copy
was purged; `PayloadDigests.column`, type, and time in ms."""


class SqliteSource:
    """A `VerifySource` that opens the file read-only.

    Args:
        cursor: the committed cursor; None if the relay has never committed.
    """

    def __init__(
        self,
        file: Path,
        table: SqliteTable,
        cursor: Cursor | None,
        max_payload_bytes: int | None = None,
    ) -> None:
        self.has_outbox = table.install is not None
        self._display_name = f"{file} {table.table}"
        self._table = table
        self._meta = f"{table.table}_meta"
        self._read_tags = tag_reader(table.layout)
        self._cursor = cursor
        for position in (cursor.position, cursor.origin) if cursor else ():
            _require_fitting(position, self._display_name)
        with self._errors():
            uri = f"{file.absolute().as_uri()}?mode=ro"
            self._db = sqlite3.connect(uri, uri=True, isolation_level=None)
            self._db.execute("BEGIN")
            self._db.execute("SELECT 1 FROM sqlite_master").fetchone()  # takes the snapshot
            add_functions(self._db)
            self._digests = PayloadDigests(self._db, table, max_payload_bytes)
            with_rowid = not without_rowid(self._db, table.table)
            self._all_rows = journal = table.source_with_rowid if with_rowid else table.source
            if has_text_ids(self._db, table):
                journal = table.indexed_source(with_rowid=with_rowid)
            self._names = {
                "journal": journal,
                "payload": self._digests.column,
                "tags": _TEXT.format(column="tags", max_bytes=MAX_TEXT_BYTES),
                "event_type": _TEXT.format(column="event_type", max_bytes=MAX_TEXT_BYTES),
                "meta": quoted(self._meta),
                "key": table.key,
                "number": table.sql("read", "number"),
            }

    def rows(self) -> Iterator[SourceEvent]:
        return self._read(self._raw())

    def rows_since(self, earlier: Cursor | None) -> Iterator[SourceEvent]:
        if earlier is not None and isinstance(earlier.position, SequencePosition):
            return self._read(self._raw(since=f"ordering > {earlier.position.after}"))
        raw = self._raw()
        return self._read(row for row in raw if _state(earlier, row) == RowState.PENDING)

    def rows_of(self, entities: Sequence[bytes]) -> Iterator[SourceEvent]:
        return self._read(self._raw(_AMONG, entities=entities))

    def entities(self) -> Iterator[bytes]:
        for name in ("{journal}", *(["bridge_outbox"] if self._table.install else [])):
            for (pid,) in self._stream(f"SELECT DISTINCT {{key}} FROM {name} AS source"):
                yield _key(pid)

    def kept_from(self, entities: Sequence[bytes]) -> Iterator[tuple[bytes, int]]:
        with self._errors():
            found = self._db.execute(
                "SELECT 1 FROM sqlite_master WHERE type = 'table' AND name = ?", [self._meta]
            ).fetchone()
        with_meta = found is not None and self._table.layout_name == "actor-ts"
        statement = _KEPT_WITH_META if with_meta else _KEPT
        for pid, first in self._stream(statement, _AMONG, entities=entities):
            if isinstance(first, int):
                yield _key(pid), first

    def purged(self, entities: Sequence[bytes], *, with_rows: bool) -> Iterator[Numbers]:
        if self._table.install is not None:
            statement = _PURGED if with_rows else _PURGED_AND_DELETED
            for pid, first, last in self._stream(statement, _AMONG, entities=entities):
                yield _key(pid), first, last

    def close(self) -> None:
        self._db.close()

    def _raw(
        self, chosen: str = "true", since: str = "true", entities: Sequence[bytes] = ()
    ) -> Iterator[_Raw]:
        statement = _OUTBOX if self._table.install else _BRIDGE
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
        ids = json.dumps([pid for one in entities if (pid := text_of(one)) is not None])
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
    position, origin = (cursor.position, cursor.origin) if cursor else (None, None)
    began = origin.after if isinstance(origin, SequencePosition) else 0
    if ordering is not None and ordering <= began:
        return RowState.BEFORE_START
    if isinstance(position, SequencePosition):
        if ordering is not None:
            return RowState.EXPECTED if ordering <= position.after else RowState.PENDING
        if began:
            return RowState.BEFORE_START
        return RowState.PURGED if purged else RowState.EXPECTED
    if ordering is None and isinstance(position, BackfillPosition) and position.after is not None:
        sort_key = (pid, seq) if position.by_entity else (time, pid, seq)
        # Text compares by bytes in SQLite, and UTF-8 bytes sort as code points do in Python.
        return RowState.EXPECTED if sort_key <= position.after else RowState.PENDING
    return RowState.PENDING


def _key(persistence_id: str) -> bytes:
    return persistence_id.encode("utf-8", "surrogatepass")


def _require_fitting(position: Position, display_name: str) -> None:
    if isinstance(position, WindowPosition | GapsPosition):
        raise wrong_ordering(display_name, position)
