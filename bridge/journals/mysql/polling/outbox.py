"""Purge the outbox in MySQL and MariaDB, and query which events were purged.

A purge is a transaction of some tens of milliseconds on its own connection. It finds its rows with
a non-locking read and locks only those that it deletes, so writers are not blocked.
"""

import json
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from functools import reduce
from typing import Any

from bridge.core.model.id_ranges import IdRanges
from bridge.core.model.positions import GapsPosition
from bridge.core.model.rows import RowKey
from bridge.drivers.session_settings import STAY_OPEN
from bridge.journals.mysql.db.purged_numbers import add_purged_numbers
from bridge.journals.mysql.db.server import exact_collation
from bridge.journals.mysql.db.session import MysqlSession, connect
from bridge.journals.mysql.db.state import MysqlState, parse_released, read_state
from bridge.journals.mysql.db.statements import MysqlStatements, load
from bridge.journals.mysql.db.table import OUTBOX, MysqlTable, quoted
from bridge.journals.mysql.polling.gone_rows import GoneRows
from bridge.journals.shared.factories import SqlTarget
from bridge.journals.trigger.purge import PURGE_ROWS, PurgeScan, ScanningOutbox
from bridge.journals.trigger.purged_keys import CopyDigest, digested_names, digests_in
from bridge.layouts import Layout

__all__ = ["MysqlOutbox", "MysqlPurgedEvents"]

_FROZEN_S = 10
"""The server ends the session of a process that freezes for this long during a purge."""


_Scan = PurgeScan[GapsPosition, int]


class MysqlOutbox(ScanningOutbox[MysqlSession, GapsPosition, int]):
    """The `Outbox` of one reader, on the primary."""

    _state: MysqlState
    _beginning = 0

    def __init__(self, target: SqlTarget[MysqlTable], kept: int = 0) -> None:
        self._url = target.url
        self._table = table = target.table
        super().__init__(MysqlState(target.relay, table.table), target.retention_ms, kept)

    def purge(self) -> bool:
        session = self._connected()
        session.rows(f"SET SESSION wait_timeout = {_FROZEN_S}")
        more = self._purge_page(session)
        session.rows(STAY_OPEN)
        return more

    def forget(self) -> bool:
        if not self._table.is_unnumbered:
            return False
        session = self._connected()
        checkpoints = self._state.all_checkpoints(session)
        if not checkpoints or not all(checkpoint.released for checkpoint in checkpoints):
            return False  # a backfill detects its deleted rows by their keys
        session.rows(f"SET SESSION wait_timeout = {_FROZEN_S}")
        more = GoneRows(session, self._table, self._state).forget()
        session.rows(STAY_OPEN)
        return more

    def _purge_page(self, session: MysqlSession) -> bool:
        """Delete the released rows of one page; return whether there may be more."""
        with self._state.locked(session):
            scan = self._next_scan(session)
            if scan is None:
                return False
            page = self._run(session, "page", after=scan.after, last=scan.last, limit=PURGE_ROWS)
            if rows := _released(page, scan):
                self._note(session, rows, scan.released)
                self._delete(session, rows)
        scan.after = page[-1][0] if page else scan.last
        return len(page) == PURGE_ROWS

    def _note(self, session: MysqlSession, rows: dict[int, RowKey], released: GapsPosition) -> None:
        if self._table.has_keys and self._table.delete_after_ms is not None:
            unread = released.left_out(released.highest)
            add_purged_numbers(session, IdRanges.between(1, max(rows)) - unread)
        else:
            self._run(session, "note", runs=json.dumps(list(_runs(sorted(rows.values())))))

    def _delete(self, session: MysqlSession, rows: dict[int, RowKey]) -> None:
        ids = json.dumps(list(rows))
        if self._table.layout.tag_table:
            tags = [tag for (tag,) in self._run(session, "tags_of", ids=ids)]
            self._run(session, "delete_tags", ids=json.dumps(tags))
        if self._table.layout.sequence_nr:
            statement = self._sql.get("outbox", "digests_by_id", digest=_digest(self._table.layout))
            found = session.rows(statement, {"ids": ids})
            self._keep_digests(session, list(map(CopyDigest._make, found)))
        self._run(session, "delete", ids=ids)
        self._keep_keys(session, list(rows.values()))

    def _released_by_all(self, positions: Sequence[str]) -> GapsPosition:
        return reduce(GapsPosition.shared, map(parse_released, positions))

    def _newest_to_go(self, session: MysqlSession, released: GapsPosition) -> int | None:
        found = self._run(session, "newest_to_go", highest=released.highest, kept=self._kept)
        return found[0][0] if found else None

    def _resume_from(self, scan: _Scan) -> int:
        left_out = scan.released.missing.ranges
        return min(scan.after, left_out[0][0] - 1) if left_out else scan.after

    def _run(self, session: MysqlSession, statement: str, /, **params: object) -> Sequence[Any]:
        return session.rows(self._sql.get("outbox", statement), params)

    def _connect(self) -> MysqlSession:
        return connect(self._url, f"purging the copy table of {self._table.table}")

    def _prepare(self, session: MysqlSession) -> None:
        self._sql = MysqlStatements(self._table, exact_collation(session))


def _released(page: Iterable[tuple[int, str, int]], scan: _Scan) -> dict[int, RowKey]:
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


def _digest(layout: Layout) -> str:
    part = load("trigger", "variant_part")
    digests = (part.format(value=quoted(name)) for name in digested_names(layout))
    return load("outbox", "digest").format(digests=", ".join(digests))


class MysqlPurgedEvents:
    """Implements :class:`bridge.journals.trigger.duplicate_filter.PurgedEvents`."""

    def __init__(self, session: MysqlSession, statements: MysqlStatements, layout: Layout) -> None:
        self._session = session
        self._digests = statements.get("outbox", "digests", digest=_digest(layout))
        self._up_to = statements.get("outbox", "purged_up_to")
        self._among = statements.get("outbox", "purged_among")

    def up_to(self, persistence_ids: Collection[str]) -> Mapping[str, int]:
        found = self._session.rows(self._up_to, {"pids": list(persistence_ids)})
        return {pid: int(last) for pid, last in found}

    def among(self, events: Collection[RowKey]) -> Collection[RowKey]:
        found = self._session.rows(self._among, {"events": json.dumps(list(events))})
        return [RowKey(pid, int(nr)) for pid, nr in found]

    def digests(self, events: Collection[RowKey]) -> Sequence[CopyDigest]:
        found = self._session.rows(self._digests, {"events": json.dumps(list(events))})
        return list(map(CopyDigest._make, found))

    def last_purged(self) -> Sequence[CopyDigest]:
        return digests_in(read_state(self._session, "", OUTBOX))

    def moves_rows(self) -> bool:
        return False  # an UPDATE fires no insert trigger
