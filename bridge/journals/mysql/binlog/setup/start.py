"""Set the position from which the binary log is read, and record the backfill before it.

A row does not show when it was committed. So the keys that one snapshot sees are stored in
`bridge_before`; all other rows are in the log, after that snapshot's GTID set.
"""

import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from itertools import islice

from bridge.core.model.gtids import GtidState
from bridge.core.model.positions import BackfillPosition, BinlogPosition
from bridge.errors import OperatorError, SetupError
from bridge.journals.mysql.binlog.gaps import LAST_SKIPPED, SKIPPED, Gap, SkippedEntries, record_gap
from bridge.journals.mysql.binlog.gtid_range import end_at_snapshot, end_now, oldest_retained
from bridge.journals.mysql.binlog.setup.reset_detector import NOTED_EVENT, require_same_log
from bridge.journals.mysql.binlog.stream.reader import open_log, pending_keys, pending_rows
from bridge.journals.mysql.db.column_sql import stored_id
from bridge.journals.mysql.db.session import MysqlSession, connect
from bridge.journals.mysql.db.state import read_state, write_state
from bridge.journals.mysql.db.statements import MysqlStatements, load
from bridge.journals.mysql.db.table import MysqlTable
from bridge.journals.ports.journal import PageLimits
from bridge.journals.shared.log.numbering import NUMBERING_KEY
from bridge.journals.shared.restores.witness import REANCHOR

__all__ = [
    "ABANDONED",
    "BEGAN",
    "BLOCK_ROWS",
    "PURGED",
    "RESET",
    "STOPPED_AT",
    "DeletedEvents",
    "add_keys",
    "discard_start",
    "forget",
    "forget_keys",
    "forget_reset_log",
    "is_available",
    "open_snapshot",
    "renew_start",
    "require_same_start",
    "start_position",
]

BLOCK_ROWS = 10_000

BEGAN = "binlog_began"
ABANDONED = "binlog_given_up"
"""Key of the reason why the log cannot be read from the start position."""

STOPPED_AT = "binlog_stopped_at"
"""Key of the GTIDs that a reader had read when it met an unreadable entry or a purged log."""

RESET = "the binary log was reset"
PURGED = "the server no longer has that part of the binary log"

_ANY = PageLimits(max_rows=1_000, max_bytes=1_048_576)
_BLOCK_ROWS = 10_000


def start_position(session: MysqlSession, reader: tuple[str, str]) -> GtidState | None:
    """Return the start position's GTID set; None if there is none yet."""
    found = read_state(session, *reader).get(BEGAN)
    return None if found is None else GtidState.parse(found)


def discard_start(
    session: MysqlSession, reader: tuple[str, str], why: str, taken: GtidState | None = None
) -> None:
    """Make the next `bridge init` set a new start, because the log after `taken` is unreadable."""
    stopped = {} if taken is None else {STOPPED_AT: str(taken)}
    write_state(session, reader, {ABANDONED: why, **stopped})


def renew_start(session: MysqlSession, url: str, table: MysqlTable, sql: MysqlStatements) -> None:
    """Set a new start, unless everything after an earlier start can still be read.

    It is now, unless that would leave out deleted events after an unreadable or purged part.
    """
    reader = table.reader or ("", "")
    began, state = start_position(session, reader), read_state(session, *reader)
    abandoned = bool({ABANDONED, NUMBERING_KEY} & state.keys())
    was_reset = forget_reset_log(session, reader, table.table)
    if not (
        began is None or abandoned or was_reset or not is_available(session, url, table, began)
    ):
        return
    stopped = GtidState.parse(state[STOPPED_AT]) if STOPPED_AT in state else None
    if was_reset:
        record_gap(session, reader, Gap(RESET, None))
    elif ABANDONED in state:
        why = f"of an unreadable entry ({state[ABANDONED]})"
        record_gap(session, reader, Gap(why, end_now(session)))
    elif began is not None:
        record_gap(session, reader, Gap(PURGED, oldest_retained(session)))
    if stopped is not None and (oldest := oldest_retained(session)).covers(stopped):
        stopped = oldest
    if stopped is not None and (was_reset or not _has_deleted(session, url, table, sql, stopped)):
        stopped = None
    forget(session, reader)
    if stopped is None:
        _set_start(session, url, table, sql)
    else:
        _set_earlier_start(session, url, table, sql, stopped)


def forget_reset_log(session: MysqlSession, reader: tuple[str, str], display_name: str) -> bool:
    """Return whether the log was reset. If so, keep old cursors from looking valid as it grows."""
    try:
        require_same_log(session, reader, display_name)
    except OperatorError:
        session.rows(load("state", "forget_witnesses"), _named(reader))
        return True
    return False


def is_available(session: MysqlSession, url: str, table: MysqlTable, began: GtidState) -> bool:
    """Return whether the server has the whole log after these GTIDs."""
    log = open_log(session, url, table, _ANY, skipped=SkippedEntries())
    try:
        log.check(BinlogPosition(began))
    except OperatorError:
        return False
    finally:
        log.close()
    return True


def _set_start(session: MysqlSession, url: str, table: MysqlTable, sql: MysqlStatements) -> None:
    """Record the current rows as the backfill. If interrupted, it leaves no start position."""
    reader = table.reader or ("", "")
    with open_snapshot(session, url) as (snapshot, seen, began):
        if seen != began:
            between = pending_rows(session, url, table, BinlogPosition(seen), began)
            keys = ((stored_id(row.persistence_id), row.sequence_nr) for row in between)
            while block := list(islice(keys, BLOCK_ROWS)):
                add_keys(session, reader, block)
        _copy_keys(snapshot, session, sql, reader)
    write_state(session, reader, {BEGAN: str(began)})


def _has_deleted(
    session: MysqlSession, url: str, table: MysqlTable, sql: MysqlStatements, since: GtidState
) -> bool:
    if not is_available(session, url, table, since):
        return False
    deleted, until = DeletedEvents(session, url, table, sql), end_now(session)
    return deleted.count(BinlogPosition(since), until, SkippedEntries(until)) > 0


def _set_earlier_start(
    session: MysqlSession, url: str, table: MysqlTable, sql: MysqlStatements, began: GtidState
) -> None:
    """Record the current rows as the backfill, except those that the log shows after `began`."""
    reader = table.reader or ("", "")
    with open_snapshot(session, url) as (snapshot, _, until):
        _copy_keys(snapshot, session, sql, reader)
    skipped = SkippedEntries(until)
    logged = pending_rows(session, url, table, BinlogPosition(began), until, skipped)
    keys = ((stored_id(row.persistence_id), row.sequence_nr) for row in logged)
    while block := list(islice(keys, BLOCK_ROWS)):
        session.rows(load("binlog", "remove_before_events"), {**_named(reader), "keys": block})
    with session.transaction():
        skipped.store(session, table)
        write_state(session, reader, {BEGAN: str(began)})


@contextmanager
def open_snapshot(
    session: MysqlSession, url: str
) -> Iterator[tuple[MysqlSession, GtidState, GtidState]]:
    """Yield a new session in a snapshot, GTIDs that it sees, and GTIDs that include all it sees.

    The two sets are equal on MariaDB.
    """
    with connect(url, "listing the backfill") as snapshot:
        seen = end_now(snapshot)
        _require_none_prepared(snapshot)
        snapshot.rows("START TRANSACTION WITH CONSISTENT SNAPSHOT")
        until = end_at_snapshot(snapshot)
        _require_none_prepared(session)
        yield snapshot, until if session.is_mariadb else seen, until


def require_same_start(
    session: MysqlSession,
    reader: tuple[str, str],
    shard: int,
    position: BackfillPosition,
    began: str,
) -> None:
    """Check that a shard continues the backfill that it started; record it at the start.

    Raises:
        OperatorError: a new start position was set since, and with it another backfill.
    """
    key = f"{BEGAN}_{shard}"
    if position.after is None:
        write_state(session, reader, {key: began})
    elif read_state(session, *reader).get(key) != began:
        raise OperatorError(
            f"journal {reader[1]}: a new start position was set during its backfill",
            REANCHOR,
            code="log-lost",
        )


def forget(session: MysqlSession, reader: tuple[str, str]) -> None:
    """Delete the start position, its backfill keys and the recorded log event."""
    named = _named(reader)
    for key in (BEGAN, ABANDONED, STOPPED_AT, SKIPPED, LAST_SKIPPED, NOTED_EVENT, NUMBERING_KEY):
        session.rows(load("state", "forget"), {**named, "key": key})
    forget_keys(session, reader)


def forget_keys(session: MysqlSession, reader: tuple[str, str]) -> None:
    """Delete the backfill keys."""
    while session.changed(load("binlog", "forget_before"), _named(reader)) == BLOCK_ROWS:
        pass


def _require_none_prepared(session: MysqlSession) -> None:
    """Refuse prepared transactions: their rows are logged before the position of their commit."""
    prepared = session.rows(load("open_transactions", "prepared"))
    if prepared:
        raise SetupError(
            f"MySQL: {len(prepared)} transactions are prepared (XA), and would be lost",
            "end them (XA RECOVER lists them), and run the command again",
            code="transaction-blocks",
        )


def _copy_keys(
    snapshot: MysqlSession, session: MysqlSession, sql: MysqlStatements, reader: tuple[str, str]
) -> None:
    for block in snapshot.blocks(sql.get("binlog", "keys"), BLOCK_ROWS):
        add_keys(session, reader, block)


def add_keys(
    session: MysqlSession, reader: tuple[str, str], keys: Sequence[Sequence[object]]
) -> None:
    """List pairs of a string and a sequence number in `bridge_before`."""
    session.rows(load("binlog", "add_before"), {**_named(reader), "keys": json.dumps(keys)})


def _named(reader: tuple[str, str]) -> Mapping[str, object]:
    app, journal = reader
    return {"app": app, "journal": journal}


class DeletedEvents:
    """Counts the events that only the binary log holds, because their rows were deleted."""

    def __init__(
        self, session: MysqlSession, url: str, table: MysqlTable, sql: MysqlStatements
    ) -> None:
        self._session = session
        self._source = session, url, table
        self._is_numbered = table.numbers_events
        self._sql = sql

    def count(
        self, since: BinlogPosition, until: GtidState, skipped: SkippedEntries | None = None
    ) -> int:
        """Count those after `since`, up to the GTID set `until`.

        Raises:
            OperatorError: that part of the log is gone or unreadable.
        """
        session, sql, count = self._session, self._sql, 0
        if self._is_numbered:
            keys = pending_keys(*self._source, since, until, skipped)
            while block := list(islice(keys, _BLOCK_ROWS)):
                found = session.rows(sql.get("binlog", "kept_keys"), {"keys": block})
                kept = {key for (key,) in found}
                count += sum(key not in kept for key in block)
            return count
        events = (row[:2] for row in pending_rows(*self._source, since, until, skipped))
        while pairs := list(islice(events, _BLOCK_ROWS)):
            wanted = {"keys": [(sql.raw_id(pid), number) for pid, number in pairs]}
            present = set(session.rows(sql.get("binlog", "kept_events"), wanted))
            count += sum(pair not in present for pair in pairs)
        return count
