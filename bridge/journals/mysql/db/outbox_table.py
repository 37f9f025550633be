"""Count the marked rows of an outbox table in MySQL or MariaDB, and clean up the others."""

import json
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from hashlib import sha256
from itertools import chain
from typing import Any, Final

from bridge.core.clean_up import OldRow
from bridge.core.model.gtids import GtidState
from bridge.core.model.id_ranges import NO_IDS, IdRanges
from bridge.core.model.limits import EventLimits
from bridge.core.model.positions import BinlogPosition, GapsPosition, Position
from bridge.core.model.rows import JournalRow
from bridge.drivers.failures import DeadlockError
from bridge.drivers.session_settings import FROZEN_S
from bridge.errors import BridgeError, SetupError
from bridge.journals.mysql.db.catalog import (
    INTEGER_TYPES,
    MysqlColumn,
    columns,
    key_index,
)
from bridge.journals.mysql.db.column_sql import RowExpressions, literal
from bridge.journals.mysql.db.row_fetcher import decoded
from bridge.journals.mysql.db.server import exact_collation
from bridge.journals.mysql.db.session import LockWaitError, MysqlSession, connect
from bridge.journals.mysql.db.state import MysqlState
from bridge.journals.mysql.db.statements import MysqlStatements, load
from bridge.journals.mysql.db.table import MysqlTable, quoted
from bridge.journals.mysql.db.variants import variant, variant_key
from bridge.journals.ports.outbox_table import Marks
from bridge.journals.ports.risks import Risk
from bridge.journals.shared.factories import SqlTarget
from bridge.journals.shared.mark_values import MarkKind, unfit_mark
from bridge.journals.shared.messages import cascading_clean_up
from bridge.journals.shared.outbox_table import (
    BLOCK_ROWS,
    EVENT_ROWS,
    INTEGER_ID,
    TEXT_ID,
    UNMARKED,
    UUID_ID,
    SqlOutboxTable,
    whole_row,
)
from bridge.journals.shared.rows.mapper import distinct_tags
from bridge.journals.shared.rows.raw import SIZE, TEXTS, RawRow
from bridge.layouts import reference

__all__ = ["MysqlOutboxTable", "no_primary_key"]

_FILE = "outbox_table"
_NO_PROCESS = 1227
_DENIED = 1142

_INDEXED_IDS: Final[Mapping[str, re.Pattern[str]]] = {
    **dict.fromkeys(INTEGER_TYPES, INTEGER_ID),
    **dict.fromkeys(("char", "varchar", "text"), TEXT_ID),
    "uuid": UUID_ID,
}
_MARK_KINDS: Final[Mapping[str, MarkKind]] = {
    **dict.fromkeys(("bit", "tinyint", "smallint", "mediumint"), "flag"),
    "int": "int",
    "bigint": "bigint",
    "decimal": "bigint",
    "date": "local_time",
    "datetime": "local_time",
    "timestamp": "utc_time",
}


def no_primary_key(table: str) -> SetupError:
    """Return the error for a table that cannot be cleaned up."""
    return SetupError(
        f"table {table} has no primary key, so deleting a row would lock all others",
        "add one, or remove `delete_after_ms` or `mark_sent`",
        code="journal-unfit",
    )


def _reader(table: MysqlTable) -> dict[str, object]:
    app, journal = table.reader or ("", "")
    return {"app": app, "journal": journal}


def _with_texts(raw: RawRow) -> RawRow:
    """Decode a row's strings, and add them to its size."""
    fields = [decoded(value) if at in TEXTS else value for at, value in enumerate(raw)]
    fields[SIZE] = raw[SIZE] + sum(len(raw[at] or b"") for at in TEXTS)
    return tuple(fields)


def _sees_all_tables(session: MysqlSession) -> bool:
    """Return whether the user has a privilege on the whole database, also through a role."""
    try:
        return session.refusal(load(_FILE, "try_database_privilege"), [_DENIED]) is None
    except BridgeError as e:
        if e.code != "journal-unfit":  # that is the missing table
            raise
        return True


class MysqlOutboxTable(SqlOutboxTable[MysqlSession]):
    """Finds rows again by their primary key; a location also has the id of the row's copy.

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
        self._statements: dict[str, str] = {}
        self._columns: Mapping[str, MysqlColumn] = {}
        self._indexed: set[str] | None = None
        super().__init__(
            MysqlState(target.relay, table.table),
            MysqlState(table.reader or ("", table.table), table.table),
            table.layout,
            table.delete_after_ms or 0,
            reads_log=logged is not None,
        )

    def marks(self) -> Marks:
        [(sent, unsent, newest, other, oldest, *times_ms)] = self._by_mark("marks")
        oldest = None if oldest is None else int(oldest)
        return Marks(sent, unsent, int(newest), other, oldest, *map(int, times_ms))

    def _overtaken(self) -> Sequence[tuple[Any, ...]]:
        return [tuple(map(decoded, row)) for row in self._by_mark("overtaken")]

    def _by_mark(self, name: str) -> Sequence[tuple[Any, ...]]:
        session, layout = self._connected(), self._table.layout
        found = columns(session, self._table.table)
        row = self._row(found)
        moment = time = row.time if layout.timestamp else "0"
        if layout.id and layout.id in found and found[layout.id].kind in INTEGER_TYPES:
            moment = row.column(layout.id)
        statement = load(_FILE, name).format(
            id=row.persistence_id,
            tags=row.tags,
            journal_table=quoted(self._table.table),
            is_sent=row.is_sent,
            moment=moment,
            time=time,
            mark=row.sent_mark,
            unmarked=literal(UNMARKED),
        )
        return session.rows(statement)

    def tags(self, row_limit: int, tag_limit: int) -> Sequence[str]:
        session, table = self._connected(), self._table
        tags = self._row(columns(session, table.table)).tags
        statement = load(_FILE, "tag_lists").format(journal_table=quoted(table.table), tags=tags)
        lists = session.rows(statement, {"limit": row_limit})
        return distinct_tags(table.layout, (decoded(data) for (data,) in lists), tag_limit)

    def events(self, limits: EventLimits, *, marked: bool) -> Iterator[Sequence[JournalRow]]:
        session, table = self._connected(), self._table
        max_bytes = limits.payload_bytes + limits.metadata_bytes
        found = columns(session, table.table)
        statements = MysqlStatements(table, exact_collation(session), max_bytes, found)
        make = table.row_maker
        query = statements.get("read", "stored", is_wanted="is_sent" if marked else "NOT is_sent")
        for block in session.blocks(query, EVENT_ROWS, {}):
            yield [whole_row(_with_texts(raw), make, max_bytes) for raw in block]

    def _listing(self, name: str, **params: Any) -> Iterator[Sequence[Any]]:
        if name == "rows_by_id":
            params["ids"] = self._id_values(params["ids"])
        statement, named = self._statement(name), _reader(self._table) | params
        for row in chain.from_iterable(self._connected().blocks(statement, BLOCK_ROWS, named)):
            *primary_key, copy_id, key, event_id, id_, tags, sent, null, time, old, number = row
            texts = decoded(event_id), decoded(id_), decoded(tags)
            yield (tuple(primary_key), copy_id), key, *texts, sent, null, time, old, number

    def _indexed_ids(self) -> re.Pattern[str] | None:
        if self._indexed is None:
            found = self._rows("indexed_columns", table=self._table.table)
            self._indexed = {str(name).lower() for (name,) in found}
        name = (self._layout.identity or "").lower()
        if name not in self._indexed:
            return None
        column = self._known_columns()[name]
        return UUID_ID if column.is_binary_uuid else _INDEXED_IDS.get(column.kind)

    def _id_values(self, event_ids: Sequence[str]) -> Sequence[object]:
        """Convert event ids to the type of their column, or the server would not use its index."""
        column = self._known_columns()[self._layout.identity or ""]
        if column.is_binary_uuid:
            return [bytes.fromhex(event_id.replace("-", "")) for event_id in event_ids]
        return list(map(int, event_ids)) if column.kind in INTEGER_TYPES else event_ids

    def _mark_kind(self) -> MarkKind:
        column = self._known_columns().get(self._layout.sent.column if self._layout.sent else "")
        return _MARK_KINDS.get(column.kind if column else "", "text")

    def head(self, rows: Sequence[OldRow]) -> Position:
        session = self._connected()
        if self._logged:
            return BinlogPosition(self._logged(session))
        # A row that the trigger has missed may have the key of an event that cursors have passed.
        if self._has_trigger and not self._has_trigger(session, self._table):
            raise SetupError(
                f"the trigger on {self._table.table} may have missed rows",
                "run `bridge init`",
                code="journal-unfit",
            )
        copies = {copy for _, copy in (row.location for row in rows) if copy is not None}
        return GapsPosition(0).after_ids(sorted(copies))

    def shared_numbers(self) -> IdRanges:
        found = columns(self._connected(), self._table.table)
        if [name for name in found if found[name].is_primary] == [self._table.layout.identity]:
            return NO_IDS
        return IdRanges.of([number for (number,) in self._rows("shared_numbers")])

    def deletion_risks(self) -> Sequence[Risk]:
        session, table = self._connected(), self._table.table
        if session.refusal(load(_FILE, "try_process_privilege"), [_NO_PROCESS]) is None:
            name = "cascades_mariadb" if session.is_mariadb else "cascades_mysql"
            return cascading_clean_up(table, session.rows(load(_FILE, name), {"table": table}))
        found = session.rows(load(_FILE, "visible_cascades"), {"table": table})
        if found or _sees_all_tables(session):
            return cascading_clean_up(table, found)
        what = f"this user cannot see whether the clean-up of {table} would cascade to other tables"
        remedy = "run `bridge init --relay-role` with this user, or grant it PROCESS on *.*"
        return [Risk("cascading-clean-up", what, remedy)]

    def _change(self, name: str, rows: Sequence[OldRow], **params: Any) -> int | None:
        if name == "mark" and self._mark_kind() == "flag":
            params["mark"] = int(params["mark"])  # a BIT would take the bits of a string
        if rows:
            params["primary_keys"] = [key for key, _ in (row.location for row in rows)]
            params["keys"] = [row.key for row in rows]
        else:  # only tries the privileges
            width = sum(column.is_primary for column in self._known_columns().values())
            params |= {"primary_keys": [(None,) * width], "keys": [None]}
        source = "logged" if self._reads_log else "copied"
        statement = self._statement(f"{name}_{source}_rows")
        if name != "mark":
            return self._without_waiting(statement, params)
        with self._connected().brief_transaction():
            count = self._without_waiting(statement, params)
            if count is not None and self._rows("still_unmarked", **params):
                raise unfit_mark(self._table.table, self._layout, params["mark"])
        return count

    def unlist(self, entries: Sequence[str]) -> None:
        if self._reads_log:
            params = _reader(self._table) | {"entries": json.dumps(entries)}
            self._without_waiting(self._statement("unlist"), params)

    def _without_waiting(self, statement: str, params: Mapping[str, object]) -> int | None:
        self._connected().rows(load(_FILE, "no_lock_wait"))
        with suppress(LockWaitError, DeadlockError):
            return self._connected().changed(statement, params)
        return None

    def _digests(
        self, event_ids: Sequence[str], ids: Sequence[str], payloads: Sequence[bytes | None]
    ) -> list[str]:
        """See `event_key` in `source.sql`. A wrong digest only keeps its row in the table."""
        keys = []
        for event_id, id_, payload in zip(event_ids, ids, payloads, strict=True):
            of_event_id = sha256(event_id.encode("utf-8", "replace")).hexdigest()
            of_id = sha256(id_.encode("utf-8", "replace")).hexdigest()
            if payload is None:
                joined = f"{of_event_id}/{of_id}"
            else:
                joined = f"{of_event_id}/{of_id}/{sha256(payload).hexdigest()}"
            keys.append(sha256(joined.encode()).hexdigest()[:32].upper())
        return keys

    def _highest_copied(self, position: Position) -> int:
        read = position.highest if isinstance(position, GapsPosition) else 0
        found = self._connected().rows(load(_FILE, "highest_copied"), {"read": read})
        return int(found[0][0]) if found else 0

    def _rows(self, name: str, **params: Any) -> Sequence[tuple[Any, ...]]:
        if name == "enqueue":  # PyMySQL takes 25 times as long to escape the quotes of a string
            params["text"] = params["text"].encode()
        return self._connected().rows(self._statement(name), _reader(self._table) | params)

    def _statement(self, name: str) -> str:
        if "{" not in (text := load(_FILE, name)):
            return text
        if name not in self._statements:
            self._statements[name] = self._composed(name)
        return self._statements[name]

    def _known_columns(self) -> Mapping[str, MysqlColumn]:
        """Return the columns as of the last listing, since asking costs more than a round's rows.

        An outdated expression gives another digest, so it deletes nothing.
        """
        self._columns = self._columns or columns(self._connected(), self._table.table)
        return self._columns

    def _forget_catalog(self) -> None:
        self._statements, self._columns, self._indexed = {}, {}, None

    def _composed(self, name: str) -> str:
        """Fill in the placeholders that the head of `outbox_table.sql` describes."""
        session, table, layout = self._connected(), self._table.table, self._layout
        found = self._known_columns()
        row = self._row(found)
        if not (
            primary := [row.column(name) for name, column in found.items() if column.is_primary]
        ):
            raise no_primary_key(table)
        parts = {
            "journal_table": quoted(table),
            "primary_key": ", ".join(primary),
            "key": row.listed_key,
            "event_key": row.event_key,
            "variant_key": variant_key(row.event_key, variant(self._table.layout, row)),
            "repeat_key": load("trigger", "repeat_key").format(key=row.event_key),
            "event_id": row.event_id,
            "id": row.persistence_id,
            "tags": row.tags,
            "is_sent": row.is_sent,
            "payload": row.payload,
            "is_event": row.is_event,
            "is_wanted": row.is_new_event if self._table.mark_sent else row.is_event,
            "time": row.event_time,
            "id_column": row.column(layout.identity or ""),
            "mark_column": row.column(layout.sent.column if layout.sent else ""),
            "mark": row.sent_mark,
            "is_old": self._is_old(row),
            "time_column": f"raw.{quoted(reference(self._table.layout.timestamp or '').column)}",
            "collation": exact_collation(session),
        }
        parts["listed"] = load(_FILE, "listed").format(**parts)
        if "{changed}" in load(_FILE, name):
            parts["changed"] = self._changed(found, parts)
        number = load(_FILE, "backfill_number" if self._reads_log else "copied_number")
        return load(_FILE, name).format(number=number.format(**parts), **parts)

    def _changed(self, found: Mapping[str, MysqlColumn], parts: Mapping[str, str]) -> str:
        session = self._connected()
        index = key_index(session, self._table.table, found) or "PRIMARY"
        locked = (f"locked.{quoted(name)}" for name, column in found.items() if column.is_primary)
        source = load(_FILE, "table_by_key" if session.is_mariadb else "table_locked_first")
        return source.format(key_index=quoted(index), locked_key=", ".join(locked), **parts)

    def _is_old(self, row: RowExpressions) -> str:
        """A row without a time is never old, unless any age will do."""
        name, form = self._table.layout.timestamp, self._table.layout.time_format
        if not self._age_ms or name is None:
            return "TRUE"
        east_h = 14 if self._table.layout.timezone else 0  # no zone is further ahead of UTC
        statement = load(_FILE, f"older_{form}")
        return statement.format(column=row.column(name), time=row.event_time, east_h=east_h)

    def _row(self, found: Mapping[str, MysqlColumn]) -> RowExpressions:
        return RowExpressions(self._table.layout, found, "raw", copied=self._logged is None)

    def _connect(self) -> MysqlSession:
        return connect(self._url, f"working on the rows of {self._table.table}")

    def _prepare(self, session: MysqlSession, /) -> None:
        self._forget_catalog()
        # A listing locks the table until its last row is sent.
        session.rows(f"SET SESSION net_write_timeout = {FROZEN_S}")
        if not session.value(load(_FILE, "logs_statements")):  # that format refuses the level
            session.rows(load(_FILE, "no_gap_locks"))
