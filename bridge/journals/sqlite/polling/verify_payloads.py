"""Digests of the payloads in a SQLite journal.

SQLite has no hash function, and before 3.43 it loads a whole string to measure it. A BLOB handle
knows the size without that.
"""

import sqlite3

from bridge.journals.shared.verify_digests import payload_digest
from bridge.journals.sqlite.db.required_columns import without_rowid
from bridge.journals.sqlite.db.table import SqliteTable

__all__ = ["PayloadDigests"]

_SELECTED = """
CASE WHEN payload IS NULL THEN '' WHEN length(CAST(payload AS BLOB)) <= {max_bytes} THEN {utf8} END
"""
_BY_HANDLE = "CASE WHEN typeof(payload) IN ('text', 'blob') THEN row_id ELSE {selected} END"
_GENERATED = "SELECT 1 FROM pragma_table_xinfo(?) WHERE hidden"


class PayloadDigests:
    """Hashes payloads up to a size.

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
        self.column = _SELECTED.format(max_bytes=max_bytes, utf8=utf8)
        is_utf8 = db.execute("PRAGMA encoding").fetchone() == ("UTF-8",)
        generated = db.execute(_GENERATED, [table.table]).fetchone()
        # A handle gives the stored bytes, and cannot open every table.
        if is_utf8 and not generated and not without_rowid(db, table.table):
            self.column = _BY_HANDLE.format(selected=self.column)

    def of(self, selected: int | bytes | str | None) -> bytes | None:
        """Return the digest of a row's payload; None if it is too large."""
        if isinstance(selected, int):
            with self._db.blobopen(*self._stored_in, selected, readonly=True) as blob:
                return payload_digest(blob.read()) if len(blob) <= self._max_bytes else None
        if selected is None:
            return None
        return payload_digest(selected if isinstance(selected, bytes) else None)
