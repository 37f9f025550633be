"""The outbox in MySQL and MariaDB, and its purge.

A purge is a transaction of some ten milliseconds on a connection of its own. It finds its rows by a
read that locks nothing, and locks just those that it deletes: writers insert beside them.
"""

import json
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import reduce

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
"""After it the server ends the session of a process that is frozen in the middle of a purge."""


@dataclass
class _Walk:
    """A walk along the outbox, from its oldest row to the newest that may go.

    Attributes:
        released, waiting: what all readers have released.
        last: id of the newest row that may go.
        after: everything up to this id was looked at.
    """

    released: GapsPosition
    waiting: frozenset[ParkedRange]
    last: int
    after: int

    def explored(self, waiting: frozenset[ParkedRange]) -> int:
        """Where the next walk begins: before it there is nothing but what is parked."""
        if waiting != self.waiting:
            return 0
        left_out = self.released.missing.ranges
        return min(self.after, left_out[0][0] - 1) if left_out else self.after


class MysqlOutbox(SqlOutbox[MysqlSession]):
    """See :class:`bridge.journals.ports.outbox.Outbox`.

    Args:
        relay: (app, journal): the reader.
        url: address of the primary, with its database.
    """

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
        self._walk: _Walk | None = None

    def _estimate_rows(self, conn: MysqlSession) -> int:
        after = {"after": self._walk.after if self._walk else 0}
        return int(conn.value(self._connected()[1].get("outbox", "numbers"), after))

    @contextmanager
    def _session(self) -> Iterator[MysqlSession]:
        yield self._connected()[0]

    def purge(self) -> bool:
        """See the port."""
        session, sql = self._connected()
        session.rows(f"SET SESSION wait_timeout = {_FROZEN_S}")
        more = self._purge_page(session, sql)
        session.rows("SET SESSION wait_timeout = DEFAULT")
        return more

    def _purge_page(self, session: MysqlSession, sql: MysqlStatements) -> bool:
        """Delete what may go of one page; whether there may be more."""
        with self._state.locked(session):
            walk = self._next_walk(session, sql)
            if walk is None:
                return False
            params = {"after": walk.after, "last": walk.last, "limit": PURGE_ROWS}
            page = session.rows(sql.get("outbox", "page"), params)
            self._delete(session, sql, _released(page, walk))
        walk.after = page[-1][0] if page else walk.last
        return len(page) == PURGE_ROWS

    def _delete(self, session: MysqlSession, sql: MysqlStatements, rows: dict[int, RowKey]) -> None:
        if not rows:
            return
        runs = json.dumps(list(_runs(sorted(rows.values()))))
        session.rows(sql.get("outbox", "note"), {"runs": runs})
        ids = {"ids": json.dumps(list(rows))}
        if self._table.tag_table:
            tags = [tag for (tag,) in session.rows(sql.get("outbox", "tags_of"), ids)]
            session.rows(sql.get("outbox", "delete_tags"), {"ids": json.dumps(tags)})
        session.rows(sql.get("outbox", "delete"), ids)

    def close(self) -> None:
        """See the port."""
        if self._open is not None:
            self._open[0].close()
            self._open = None

    def _next_walk(self, session: MysqlSession, sql: MysqlStatements) -> _Walk | None:
        """Where to go on; None when no row can go."""
        positions, waiting = self._released(session)
        if not positions:
            return None
        released = reduce(GapsPosition.shared, map(parse_released, positions))
        before = self._walk
        if before is None or (before.released, before.waiting) != (released, waiting):
            params = {"highest": released.highest, "kept": self._policy.kept}
            last = session.rows(sql.get("outbox", "newest_to_go"), params)
            if not last:
                return None
            after = before.explored(waiting) if before is not None else 0
            self._walk = _Walk(released, waiting, last[0][0], after)
        return self._walk

    def _connected(self) -> tuple[MysqlSession, MysqlStatements]:
        if self._open is None:
            session = connect(self._url, f"purging the outbox of journal {self._table.table}")
            self._open = session, MysqlStatements(self._table, exact_collation(session))
        return self._open


def _released(page: Iterable[tuple[int, str, int]], walk: _Walk) -> dict[int, RowKey]:
    """The rows of a page that may go, by their ids."""
    waiting: dict[str, list[tuple[int, int]]] = {}
    for pid, first, last in walk.waiting:
        waiting.setdefault(pid, []).append((first, last))
    return {
        id_: RowKey(pid, nr)
        for id_, pid, nr in page
        if walk.released.took(id_)
        and not any(first <= nr <= last for first, last in waiting.get(pid, ()))
    }


def _runs(events: Iterable[RowKey]) -> Iterator[tuple[str, int, int]]:
    """Sorted events as runs of numbers: persistence id, first and last."""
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
