"""Purge the outbox in MySQL and MariaDB.

A purge is a transaction of some tens of milliseconds on its own connection. It finds its rows with
a non-locking read and locks only those that it deletes, so writers are not blocked.
"""

import json
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import reduce
from typing import Any

from bridge.core.model.positions import GapsPosition
from bridge.core.model.rows import RowKey
from bridge.journals.mysql.db.server import exact_collation
from bridge.journals.mysql.db.session import MysqlSession, connect
from bridge.journals.mysql.db.state import MysqlState, parse_released
from bridge.journals.mysql.db.statements import MysqlStatements
from bridge.journals.mysql.db.table import MysqlTable
from bridge.journals.ports.outbox import ParkedRange
from bridge.journals.shared.checkpoints import PURGE_ROWS, PurgePolicy, SqlOutbox
from bridge.journals.shared.witness import Witness

__all__ = ["MysqlOutbox"]

_FROZEN_S = 10
"""The server ends the session of a process that freezes for this long during a purge."""


@dataclass
class _PurgeScan:
    """A scan of the outbox, from its oldest row to the newest one that can be deleted.

    Attributes:
        released, waiting: the position that all readers have released, and the parked events.
        last: id of the newest row that can be deleted.
        after: id up to which rows have been scanned.
    """

    released: GapsPosition
    waiting: frozenset[ParkedRange]
    last: int
    after: int

    def resume_from(self, waiting: frozenset[ParkedRange]) -> int:
        """Return where the next scan starts; only parked rows are left before that."""
        if waiting != self.waiting:
            return 0
        left_out = self.released.missing.ranges
        return min(self.after, left_out[0][0] - 1) if left_out else self.after


class MysqlOutbox(SqlOutbox[MysqlSession]):
    """The `Outbox` of the reader `relay`, (app, journal), on the primary."""

    def __init__(
        self,
        *,
        relay: tuple[str, str],
        url: str,
        table: MysqlTable,
        policy: PurgePolicy,
    ) -> None:
        self._url = url
        self._table = table
        state = MysqlState(relay, table.table)
        super().__init__(Witness(state), state, policy)
        self._open: tuple[MysqlSession, MysqlStatements] | None = None
        self._scan: _PurgeScan | None = None

    def _run(self, conn: MysqlSession, statement: str, /, **params: object) -> Sequence[Any]:
        return conn.rows(self._connected()[1].get("outbox", statement), params)

    @contextmanager
    def _session(self) -> Iterator[MysqlSession]:
        yield self._connected()[0]

    def purge(self) -> bool:
        session, sql = self._connected()
        session.rows(f"SET SESSION wait_timeout = {_FROZEN_S}")
        more = self._purge_page(session, sql)
        session.rows("SET SESSION wait_timeout = DEFAULT")
        return more

    def _purge_page(self, session: MysqlSession, sql: MysqlStatements) -> bool:
        """Delete the released rows of one page; return whether there may be more."""
        with self._state.locked(session):
            scan = self._next_scan(session, sql)
            if scan is None:
                return False
            params = {"after": scan.after, "last": scan.last, "limit": PURGE_ROWS}
            page = session.rows(sql.get("outbox", "page"), params)
            self._delete(session, sql, _released(page, scan))
        scan.after = page[-1][0] if page else scan.last
        return len(page) == PURGE_ROWS

    def _delete(self, session: MysqlSession, sql: MysqlStatements, rows: dict[int, RowKey]) -> None:
        if not rows:
            return
        runs = json.dumps(list(_runs(sorted(rows.values()))))
        session.rows(sql.get("outbox", "note"), {"runs": runs})
        ids = {"ids": json.dumps(list(rows))}
        if self._table.layout.tag_table:
            tags = [tag for (tag,) in session.rows(sql.get("outbox", "tags_of"), ids)]
            session.rows(sql.get("outbox", "delete_tags"), {"ids": json.dumps(tags)})
        session.rows(sql.get("outbox", "delete"), ids)
        self._keep_keys(session, list(rows.values()))

    def close(self) -> None:
        if self._open is not None:
            self._open[0].close()
            self._open = None

    def _next_scan(self, session: MysqlSession, sql: MysqlStatements) -> _PurgeScan | None:
        """Return the scan to continue; None if no row can be deleted."""
        positions, waiting = self._released(session)
        if not positions:
            return None
        released = reduce(GapsPosition.shared, map(parse_released, positions))
        before = self._scan
        if before is None or (before.released, before.waiting) != (released, waiting):
            params = {"highest": released.highest, "kept": self._policy.kept}
            last = session.rows(sql.get("outbox", "newest_to_go"), params)
            if not last:
                return None
            after = before.resume_from(waiting) if before is not None else 0
            self._scan = _PurgeScan(released, waiting, last[0][0], after)
        return self._scan

    def _connected(self) -> tuple[MysqlSession, MysqlStatements]:
        if self._open is None:
            session = connect(self._url, f"purging the outbox of journal {self._table.table}")
            self._open = session, MysqlStatements(self._table, exact_collation(session))
        return self._open


def _released(page: Iterable[tuple[int, str, int]], scan: _PurgeScan) -> dict[int, RowKey]:
    """Return the rows of a page that can be deleted, by id."""
    waiting: dict[str, list[tuple[int, int]]] = {}
    for pid, first, last in scan.waiting:
        waiting.setdefault(pid, []).append((first, last))
    return {
        id_: RowKey(pid, nr)
        for id_, pid, nr in page
        if scan.released.took(id_)
        and not any(first <= nr <= last for first, last in waiting.get(pid, ()))
    }


def _runs(events: Iterable[RowKey]) -> Iterator[tuple[str, int, int]]:
    """Merge sorted events into runs: persistence id, first and last sequence number."""
    run: tuple[str, int, int] | None = None
    for pid, nr in events:
        if run is not None and run[0] == pid and run[2] == nr - 1:
            run = (pid, run[1], nr)
        else:
            if run is not None:
                yield run
            run = (pid, nr, nr)
    if run is not None:
        yield run
