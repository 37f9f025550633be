"""Find the name that a row's schema had when the row was written.

A pattern selects rows by that name, and it may be part of their keys. But a stream describes a
table once, and servers up to at least version 15 do not describe it again after its schema is
renamed. A new stream always begins with the name of that time. Two equal names are taken to have
no rename between them.
"""

from collections.abc import Callable
from contextlib import closing
from typing import NamedTuple

from bridge.journals.postgres.db.table_set import is_member_name
from bridge.journals.postgres.wal.slot import WalDatabase
from bridge.journals.postgres.wal.stream.connection import WalStream
from bridge.journals.postgres.wal.stream.pgoutput import Begin, Keepalive, RelationMessage

__all__ = ["SchemaNames"]

_FIRST_STEP_BYTES = 1_024
_LARGEST_STEP_BYTES = 64 * 1_048_576
"""Bounds the log that one look ahead reads, during which the main stream gets no reply."""

_SILENCE_S = 0.02


class _Description(NamedTuple):
    commit: int
    schema: bytes


class SchemaNames:
    """Corrects the descriptions of one stream. It opens a second one only after a rename.

    Args:
        open_stream: opens a stream at an LSN.
    """

    def __init__(self, database: WalDatabase, open_stream: Callable[[int], WalStream]) -> None:
        self._database = database
        self._open = open_stream
        self._flushed = 0
        self._step = _FIRST_STEP_BYTES
        self._right_before: dict[int, int] = {}  # by oid: the LSN up to which its name is known

    def note_described(self, oid: int) -> None:
        """Note that the stream has just described a table, for the row that follows."""
        self._right_before.pop(oid, None)

    def schema_of(self, relation: RelationMessage, commit: int) -> bytes:
        """Return the schema of a row of this commit, given the relation with the last result."""
        oid, schema = relation.oid, relation.schema
        right_before = self._right_before.get(oid)
        if right_before is not None and commit < right_before:
            return schema
        if commit >= self._flushed:  # first, so that the catalog shows each rename before it
            [(self._flushed,)] = self._database.execute("flushed")
        present = self._present_schema(oid)
        if present is None and is_member_name(self._database.table, schema, relation.name):
            present = schema  # of a dropped table, only a name that would lose its rows is doubted
        may_be_stale = present != schema and right_before is not None
        if may_be_stale and (found := self._first_description(oid, commit, commit + 1)):
            schema = found.schema
        if schema == present:
            self._right_before[oid] = self._flushed
        else:
            last = self._look_ahead(oid, commit, schema) if may_be_stale else commit
            self._right_before[oid] = last + 1
        return schema

    def _present_schema(self, oid: int) -> bytes | None:
        statement = self._database.statement("schema_of").encode()
        row = self._database.conn.execute(statement, (oid,), prepare=True).fetchone()
        return row[0] if row else None

    def _look_ahead(self, oid: int, commit: int, schema: bytes) -> int:
        """Return this commit or a later one before the rename. So a backlog takes few streams."""
        begin = commit + self._step
        end = min(begin + _LARGEST_STEP_BYTES, self._flushed)
        found = self._first_description(oid, begin, end) if begin < end else None
        if found is None or found.schema != schema:
            self._step = max(1, self._step // 2)
            return commit
        self._step = min(2 * self._step, _LARGEST_STEP_BYTES)
        return found.commit

    def _first_description(self, oid: int, begin: int, end: int) -> _Description | None:
        """Return that of the table's first row that was committed in a range of LSNs."""
        with closing(self._open(begin)) as stream:
            reached = commit = 0
            while reached < end:
                stream.reply(reached)
                match stream.next(_SILENCE_S):
                    case RelationMessage(described, _, schema) if described == oid:
                        return _Description(commit, schema)
                    case Begin(lsn):
                        reached = commit = lsn
                    case Keepalive(lsn, requests_reply):
                        reached = max(reached, lsn)
                        stream.reply(reached, requested=requests_reply)
                    case None:
                        stream.request_reply(reached)
        return None
