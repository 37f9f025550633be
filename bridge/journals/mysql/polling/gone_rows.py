"""Delete what the trigger has noted of published rows that are gone from the journal.

The journal is only read, without locks. Rows of bridge's tables are deleted by their primary keys,
in short transactions.
"""

import json
from collections.abc import Iterator, Sequence
from typing import Any

from bridge.core.model.id_ranges import IdRanges
from bridge.journals.mysql.db.catalog import columns
from bridge.journals.mysql.db.purged_numbers import add_purged_numbers
from bridge.journals.mysql.db.server import exact_collation
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.state import MysqlState
from bridge.journals.mysql.db.statements import MysqlStatements
from bridge.journals.mysql.db.table import KEYS_TABLE, PURGED_TABLE, MysqlTable
from bridge.journals.mysql.setup.trigger_check import Triggers
from bridge.journals.mysql.setup.trigger_definitions import REPEATED
from bridge.journals.trigger.purge import FORGET_ROWS, PURGE_ROWS, SMALL_TABLE

__all__ = ["GoneRows"]


class GoneRows:
    """One search in a journal without sequence numbers, whose backfill all readers have ended."""

    def __init__(self, session: MysqlSession, table: MysqlTable, state: MysqlState) -> None:
        self._session = session
        self._table = table
        self._state = state
        found = columns(session, table.table)
        self._sql = MysqlStatements(table, exact_collation(session), columns=found)

    def forget(self) -> bool:
        """Delete a page of notes; return whether there may be more."""
        # In a swapped table, or with other `columns` than the trigger's, every row would look gone.
        if any(Triggers(self._session, self._table).findings()):
            return False
        notes = KEYS_TABLE if self._table.has_keys else PURGED_TABLE
        may_forget = self._sql.get("outbox", "may_forget", notes=notes)
        if not self._session.value(may_forget, {"small": SMALL_TABLE}):
            return False
        return self._forget_keys() if self._table.has_keys else self._forget_ranges("entity")

    def _forget_ranges(self, by: str, **params: object) -> bool:
        ranges = self._run(f"unneeded_ranges_by_{by}", limit=FORGET_ROWS, **params)
        for batch in _batches(ranges):
            with self._state.locked(self._session):
                self._run("delete_ranges", ranges=json.dumps(batch))
                # One range, so that the list stays short.
                add_purged_numbers(self._session, IdRanges.between(1, max(row[2] for row in batch)))
        return len(ranges) >= FORGET_ROWS

    def _forget_keys(self) -> bool:
        """The last key stays, so that its number is not given out again."""
        [(last,)] = self._run("last_key")
        found = self._run("unneeded_keys", limit=FORGET_ROWS)
        unneeded = [(number, key) for number, key in found if number < last]
        for batch in _batches(unneeded):
            with self._state.locked(self._session):
                locked = self._run("lock_keys", keys=[key for _, key in batch])
                # A row that was inserted again meanwhile was taken for a repeat, and needs its key.
                repeated = {stem for (stem,) in self._run("repeated_keys", repeated=REPEATED)}
                gone = {number for number, key in batch if key[:12] not in repeated}
                self._delete_keys([number for (number,) in locked if number in gone])
        without_key = self._run("unneeded_numbers", last=last, limit=FORGET_ROWS)
        for batch in _batches(without_key):
            with self._state.locked(self._session):
                self._delete_keys([number for (number,) in batch])
        is_last_gone = any(number == last for number, _ in found)
        more = self._forget_ranges("key", gone=last if is_last_gone else 0)
        return more or max(len(found), len(without_key)) >= FORGET_ROWS

    def _delete_keys(self, numbers: Sequence[int]) -> None:
        self._run("delete_keys", numbers=json.dumps(numbers))

    def _run(self, name: str, **params: object) -> Sequence[Any]:
        return self._session.rows(self._sql.get("outbox", name), params)


def _batches(rows: Sequence[Any]) -> Iterator[Sequence[Any]]:
    return (rows[at : at + PURGE_ROWS] for at in range(0, len(rows), PURGE_ROWS))
