"""The health queries of a MySQL or MariaDB journal."""

import json
from collections.abc import Sequence
from typing import Any

from bridge.core.model.positions import BackfillPosition, GapsPosition, Position
from bridge.journals.mysql.db.open_transactions import blockers
from bridge.journals.mysql.db.row_fetcher import decoded, reading_statements
from bridge.journals.mysql.db.server import exact_collation
from bridge.journals.mysql.db.session import MysqlSession, connect
from bridge.journals.mysql.db.state import MysqlState, read_state
from bridge.journals.mysql.db.statements import MysqlStatements
from bridge.journals.mysql.db.table import MysqlTable
from bridge.journals.ports.health import Blocker, Lag, OutboxSize
from bridge.journals.shared.factories import SqlTarget
from bridge.journals.shared.health import SqlHealth
from bridge.journals.shared.messages import wrong_ordering
from bridge.journals.shared.rows.mapper import distinct_tags
from bridge.journals.shared.state import CHECKPOINT_KEY

__all__ = ["MysqlHealth"]

_AFTER_TIME = (
    "(journal.moment, {exact_id}, journal.sequence_nr) > (%(after_0)s, %(after_1)s, %(after_2)s)"
)
_AFTER_ENTITY = "({exact_id}, journal.sequence_nr) > (%(after_0)s, %(after_1)s)"


class MysqlHealth(SqlHealth[MysqlSession]):
    """A `JournalHealth` over its own connection to the primary."""

    def __init__(self, target: SqlTarget[MysqlTable]) -> None:
        self._url = target.url
        self._table = table = target.table
        super().__init__(MysqlState(target.relay, table.table), has_outbox=bool(table.install))

    def ping(self) -> None:
        self._connected().value("SELECT 1")

    def lag(self, position: Position | None, limit: int) -> Lag:
        session = self._connected()
        statement, params = self._rows_after(reading_statements(session, self._table), position)
        rows, oldest_ms, newest_ms = session.rows(statement, {**params, "limit": limit})[0]
        return Lag(rows, rows >= limit, oldest_ms, newest_ms)

    def blockers(self) -> Sequence[Blocker] | None:
        """Include transactions that have only written to other tables."""
        return blockers(self._connected())

    def outbox(self, limit: int) -> OutboxSize | None:
        """Report no bytes: the server's estimate of a table's size may be a day old."""
        if not self._has_outbox:
            return None
        session = self._connected()
        sql = MysqlStatements(self._table, exact_collation(session))
        rows = int(session.value(sql.get("health", "outbox_rows"), {"limit": limit}))
        readers = session.rows(sql.get("health", "outbox_readers"), {"key": CHECKPOINT_KEY})
        return OutboxSize(rows, rows >= limit, None, tuple(name for (name,) in readers))

    def copied_by_init(self) -> int | None:
        found = read_state(self._connected(), "", self._table.table).get("copied_by_init")
        return None if found is None else int(found)

    def tags(self, row_limit: int, tag_limit: int) -> Sequence[str]:
        session = self._connected()
        has_ids = self._table.layout.is_own or self._table.reader is None
        name = "tag_lists" if has_ids else "some_tag_lists"
        statement = reading_statements(session, self._table).get("health", name)
        lists = session.rows(statement, {"rows": row_limit})
        return distinct_tags(self._table.layout, (decoded(data) for (data,) in lists), tag_limit)

    def _connect(self) -> MysqlSession:
        return connect(self._url, f"querying journal {self._table.table}")

    def _rows_after(
        self, sql: MysqlStatements, position: Position | None
    ) -> tuple[str, dict[str, Any]]:
        match position:
            case None if self._table.install is None and self._table.reader is None:
                return self._rows_after(sql, GapsPosition(0))
            case None:
                return self._rows_after(sql, BackfillPosition(by_entity=True))
            case BackfillPosition(by_entity, after):
                unpublished = (
                    "TRUE" if after is None else _AFTER_ENTITY if by_entity else _AFTER_TIME
                )
                params = {f"after_{i}": part for i, part in enumerate(after or ())}
                file = "health" if self._table.reader is None else "binlog"
                return sql.get(file, "lag_backfill", unpublished=sql.fill(unpublished)), params
            case GapsPosition(highest, missing):
                params = {"above": highest, "missing": json.dumps(missing.ranges)}
                return sql.get("health", "lag_id"), params
            case _:
                raise wrong_ordering(self._table.table, position)
