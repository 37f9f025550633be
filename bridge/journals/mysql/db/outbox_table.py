"""Count the marked rows of an outbox table in MySQL or MariaDB, and delete its published ones."""

import json
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from typing import Any

from bridge.core.model.gtids import GtidState
from bridge.core.model.positions import BinlogPosition, GapsPosition
from bridge.core.model.rows import persistence_id_bytes
from bridge.errors import BridgeError, SetupError
from bridge.journals.mysql.db.catalog import INTEGER_TYPES, MysqlColumn, columns
from bridge.journals.mysql.db.column_sql import RowExpressions, literal
from bridge.journals.mysql.db.row_fetcher import decoded
from bridge.journals.mysql.db.server import exact_collation
from bridge.journals.mysql.db.session import LockWaitError, MysqlSession, connect
from bridge.journals.mysql.db.state import MysqlState
from bridge.journals.mysql.db.statements import load
from bridge.journals.mysql.db.table import MysqlTable, quoted
from bridge.journals.ports.outbox_table import Confirmation, Listing, Marks
from bridge.journals.shared.factories import SqlTarget
from bridge.journals.shared.outbox_table import (
    RECEIPT_PREFIX,
    UNMARKED,
    SqlOutboxTable,
    confirmation,
    warn_of_no_receipts,
)
from bridge.journals.shared.row_mapper import distinct_tags

__all__ = ["MysqlOutboxTable", "add_receipts"]

_FILE = "outbox_table"


def add_receipts(session: MysqlSession, table: MysqlTable, keys: Sequence[str]) -> None:
    """Record for the clean-up that the rows with these digests have come through the log."""
    params = {**_reader(table), "receipt": RECEIPT_PREFIX, "keys": json.dumps(keys)}
    try:
        session.rows(load(_FILE, "add_receipts"), params)
    except BridgeError as e:
        if e.code != "database-privilege":
            raise
        warn_of_no_receipts(table.table, e.what)


def _reader(table: MysqlTable) -> dict[str, object]:
    app, journal = table.reader or ("", "")
    return {"app": app, "journal": journal}


def _keys(rows: Sequence[Sequence[Any]]) -> dict[str, object]:
    primary_keys = [tuple(row[:-2]) if len(row) > 3 else row[0] for row in rows]
    return {"primary_keys": primary_keys, "keys": [row[-2] for row in rows]}


class MysqlOutboxTable(SqlOutboxTable[MysqlSession]):
    """Finds rows again by their primary key.

    Args:
        logged: returns the GTIDs of all visible transactions; None without ordering binlog.
        has_trigger: returns whether the trigger has seen every row since `bridge init`.
    """

    def __init__(
        self,
        target: SqlTarget[MysqlTable],
        logged: Callable[[MysqlSession], GtidState] | None = None,
        has_trigger: Callable[[MysqlSession, MysqlTable], bool] | None = None,
    ) -> None:
        self._url = target.url
        self._table = table = target.table
        self._logged = logged
        self._has_trigger = has_trigger
        super().__init__(
            MysqlState(target.relay, table.table),
            MysqlState(table.reader or ("", table.table), table.table),
            table.delete_after_ms or 0,
        )

    def marks(self) -> Marks:
        session, layout = self._connected(), self._table.layout
        found = columns(session, self._table.table)
        row = self._row(found)
        moment = row.time if layout.timestamp else "0"
        if layout.id and layout.id in found and found[layout.id].kind in INTEGER_TYPES:
            moment = row.column(layout.id)
        statement = load(_FILE, "marks").format(
            journal_table=quoted(self._table.table),
            is_sent=row.is_sent,
            moment=moment,
            mark=row.sent_mark,
            unmarked=literal(UNMARKED),
        )
        [(sent, unsent, newest, other)] = session.rows(statement)
        return Marks(sent, unsent, int(newest), other)

    def tags(self, row_limit: int, tag_limit: int) -> Sequence[str]:
        session, table = self._connected(), self._table
        tags = self._row(columns(session, table.table)).tags
        statement = load(_FILE, "tag_lists").format(journal_table=quoted(table.table), tags=tags)
        lists = session.rows(statement, {"limit": row_limit})
        return distinct_tags(table.layout, (decoded(data) for (data,) in lists), tag_limit)

    def old_rows(self, parked: Collection[str], limit: int, *, only_read: bool = False) -> Listing:
        session = self._connected()
        params = self._conditions(parked) | self._repeats() | {"limit": limit}
        if self._logged:
            name = "old_read_rows" if only_read else "old_rows"
            rows = session.rows(self._statement(session, name), params)
            return Listing(rows, BinlogPosition(self._logged(session)))
        name = "old_unrepeated_rows" if only_read and params["unchecked"] else "old_copied_rows"
        rows = session.rows(self._statement(session, name), params)
        # A row that the trigger has missed may have the key of an event that cursors have passed.
        if rows and self._has_trigger and not self._has_trigger(session, self._table):
            rows = ()
        copies = sorted({row[-1] for row in rows} - {None})
        return Listing(rows, GapsPosition(0).after_ids(copies))

    def confirm(
        self, rows: Sequence[Sequence[Any]], parked: Collection[str], last_number: int
    ) -> Confirmation:
        params = self._conditions(parked) | _keys(rows) | {"last_number": last_number}
        params |= self._repeats()
        if not (rows and (self._logged or params["unchecked"])):
            return Confirmation(rows)
        session = self._connected()
        found = session.rows(self._statement(session, "confirm"), params)
        named = [(*row, decoded(id_), was_read) for *row, id_, was_read in found]
        return confirmation(named, has_receipts=self._logged is not None)

    def orphans(self, limit: int) -> Sequence[str]:
        session, params = self._connected(), {**self._conditions(()), "limit": limit}
        if not (self._logged and session.rows(f"{load(_FILE, 'old_receipts')} LIMIT 1", params)):
            return ()
        return [key for (key,) in session.rows(self._statement(session, "orphans"), params)]

    def delete_receipts(self, keys: Sequence[str]) -> None:
        params = _reader(self._table) | {"receipts": [RECEIPT_PREFIX + key for key in keys]}
        with suppress(LockWaitError):
            self._connected().rows(load(_FILE, "delete_receipts"), params)

    def delete(self, rows: Sequence[Sequence[Any]], parked: Collection[str]) -> int:
        session = self._connected()
        statement = self._statement(session, "delete")
        try:
            if not rows:  # only tries the privileges
                statement = f"DELETE FROM {quoted(self._table.table)} WHERE FALSE"
            return session.changed(statement, self._conditions(parked) | _keys(rows))
        except LockWaitError:
            return 0

    def _conditions(self, parked: Collection[str]) -> dict[str, object]:
        """An IN list cannot be empty, so it also has a value that is no UTF-8."""
        ids = [b"\xff", *(persistence_id_bytes(one) for one in parked)]
        return {**super()._conditions(parked), **_reader(self._table), "parked": ids}

    def _statement(self, session: MysqlSession, name: str) -> str:
        table = self._table.table
        found = columns(session, table)
        row = self._row(found)
        if not (primary := [row.column(name) for name, one in found.items() if one.is_primary]):
            raise SetupError(
                f"table {table} has no primary key, so deleting a row would lock all others",
                "add one, or remove `delete_after_ms`",
                code="journal-unfit",
            )
        may_go = load(_FILE, "may_go").format(
            is_event=row.is_event, is_old=self._is_old(row, found), id=row.persistence_id
        )
        if self._logged is None:
            repeat_key = load("trigger", "repeat_key").format(key=row.event_key)
            may_go += f" AND {load(_FILE, 'not_repeated').format(repeat_key=repeat_key)}"
        parts = {
            "key": row.listed_key,
            "event_id": row.event_id,
            "event_key": row.event_key,
            "is_sent": row.is_sent,
            "collation": exact_collation(session),
            "journal_table": quoted(table),
            "primary_key": ", ".join(primary),
            "may_go": may_go,
            "old_receipts": load(_FILE, "old_receipts"),
        }
        was_read = load(_FILE, "was_read" if self._logged else "is_no_repeat").format(**parts)
        copied = load(_FILE, "copied_rows").format(**parts)
        return load(_FILE, name).format(**parts, was_read=was_read, copied_rows=copied)

    def _is_old(self, row: RowExpressions, found: Mapping[str, MysqlColumn]) -> str:
        """A row without a time is never old, unless any age will do."""
        name, form = self._table.layout.timestamp, self._table.layout.time_format
        if not self._age_ms or name is None:
            return "TRUE"
        kind = "timestamp" if name in found and found[name].kind == "timestamp" else "datetime"
        statement = load(_FILE, f"older_{kind if form == 'time' else form}")
        return statement.format(column=row.column(name), time=row.time)

    def _row(self, found: Mapping[str, MysqlColumn]) -> RowExpressions:
        return RowExpressions(self._table.layout, found, "raw", copied=self._logged is None)

    def _connect(self) -> MysqlSession:
        return connect(self._url, f"working on the rows of {self._table.table}")

    def _prepare(self, session: MysqlSession, /) -> None:
        session.rows(load(_FILE, "settings"))
        if not session.value(load(_FILE, "logs_statements")):  # that format refuses the level
            session.rows(load(_FILE, "no_gap_locks"))
