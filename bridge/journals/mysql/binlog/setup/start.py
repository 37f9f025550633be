"""Set the position from which the binary log is read, and record the backfill before it.

A row does not show when it was committed. So the keys that one snapshot sees are stored in
`bridge_before`; all other rows are in the log, after that snapshot's GTID set.
"""

import json
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from itertools import islice

from bridge.core.model.gtids import GtidState
from bridge.core.model.positions import BackfillPosition, BinlogPosition
from bridge.core.plurals import count_of
from bridge.errors import OperatorError, SetupError
from bridge.journals.log.numbering import NUMBERING_KEY
from bridge.journals.mysql.binlog.gaps import LAST_SKIPPED, SKIPPED, Gap, SkippedEntries, record_gap
from bridge.journals.mysql.binlog.gtid_range import end_at_snapshot, end_now, oldest_retained
from bridge.journals.mysql.binlog.setup.reset_detector import NOTED_EVENT, require_same_log
from bridge.journals.mysql.binlog.stream.reader import open_log, pending_rows
from bridge.journals.mysql.db.catalog import engine_of
from bridge.journals.mysql.db.column_sql import stored_id
from bridge.journals.mysql.db.session import MysqlSession, connect
from bridge.journals.mysql.db.state import read_state, write_state
from bridge.journals.mysql.db.statements import MysqlStatements, load
from bridge.journals.mysql.db.table import QUEUE_TABLE, MysqlTable
from bridge.journals.ports.journal import PageLimits
from bridge.journals.shared.restores.witness import REANCHOR

__all__ = [
    "ABANDONED",
    "BEGAN",
    "BLOCK_ROWS",
    "PURGED",
    "RESET",
    "STOPPED_AT",
    "BinlogStart",
    "KeyedStart",
    "discard_start",
    "open_snapshot",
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


class BinlogStart:
    """The start position of one reader, with the list of its backfill."""

    def __init__(
        self, session: MysqlSession, url: str, table: MysqlTable, sql: MysqlStatements
    ) -> None:
        self._session = session
        self._url = url
        self._table = table
        self._sql = sql
        self._reader = app, journal = table.reader or ("", "")
        self._named = {"app": app, "journal": journal}

    def is_available(self, began: GtidState) -> bool:
        """Return whether the server has the whole log after these GTIDs."""
        log = open_log(self._session, self._url, self._table, _ANY, skipped=SkippedEntries())
        try:
            log.check(BinlogPosition(began))
        except OperatorError:
            return False
        finally:
            log.close()
        return True

    def forget(self) -> None:
        """Delete the start position, its backfill keys and the recorded log event."""
        keys = BEGAN, ABANDONED, STOPPED_AT, SKIPPED, LAST_SKIPPED, NOTED_EVENT, NUMBERING_KEY
        for key in keys:
            self._session.rows(load("state", "forget"), {**self._named, "key": key})
        self._forget_keys()

    def _forget_keys(self) -> None:
        """Delete the backfill keys, and the clean-up's entries, whose numbers end with them."""
        while self._session.changed(load("binlog", "forget_before"), self._named) == BLOCK_ROWS:
            pass
        if self._table.is_unnumbered and engine_of(self._session, QUEUE_TABLE):
            while self._session.changed(load("outbox_table", "forget_queue"), self._named):
                pass

    def _add_keys(self, keys: Sequence[Sequence[object]]) -> None:
        """List pairs of a string and a sequence number in `bridge_before`."""
        self._session.rows(load("binlog", "add_before"), {**self._named, "keys": json.dumps(keys)})

    def _forget_reset_log(self) -> bool:
        """Return whether the log was reset; if so, keep old cursors invalid as it grows again."""
        try:
            require_same_log(self._session, self._reader, self._table.table)
        except OperatorError:
            self._session.rows(load("state", "forget_witnesses"), self._named)
            return True
        return False


class KeyedStart(BinlogStart):
    """The start of a table with sequence numbers: the backfill lists its keys."""

    def renew(self, _start: str, /) -> None:
        """Set a new start, unless everything after an earlier start can still be read.

        It is now, unless that would leave out deleted events after an unreadable or purged part.
        """
        session, reader = self._session, self._reader
        began, state = start_position(session, reader), read_state(session, *reader)
        abandoned = bool({ABANDONED, NUMBERING_KEY} & state.keys())
        was_reset = self._forget_reset_log()
        if began is not None and not (abandoned or was_reset) and self.is_available(began):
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
        if stopped is not None and (was_reset or not self._has_deleted(stopped)):
            stopped = None
        self.forget()
        if stopped is None:
            self._set_start()
        else:
            self._set_earlier_start(stopped)

    def count_deleted(
        self, since: BinlogPosition, until: GtidState, skipped: SkippedEntries | None = None
    ) -> int:
        """Count the events between two positions that only the log holds: their rows are gone.

        Raises:
            OperatorError: that part of the log is gone or unreadable.
        """
        session, sql, count = self._session, self._sql, 0
        rows = pending_rows(session, self._url, self._table, since, until, skipped)
        events = (row[:2] for row in rows)
        while pairs := list(islice(events, BLOCK_ROWS)):
            wanted = {"keys": [(sql.raw_id(pid), number) for pid, number in pairs]}
            present = set(session.rows(sql.get("binlog", "kept_events"), wanted))
            count += sum(pair not in present for pair in pairs)
        return count

    def _set_start(self) -> None:
        """Record the current rows as the backfill. If interrupted, it leaves no start position."""
        session, url, table = self._session, self._url, self._table
        with open_snapshot(session, url) as (snapshot, seen, began):
            if seen != began:
                between = pending_rows(session, url, table, BinlogPosition(seen), began)
                keys = ((stored_id(row.persistence_id), row.sequence_nr) for row in between)
                while block := list(islice(keys, BLOCK_ROWS)):
                    self._add_keys(block)
            self._copy_keys(snapshot)
        write_state(session, self._reader, {BEGAN: str(began)})

    def _has_deleted(self, since: GtidState) -> bool:
        if not self.is_available(since):
            return False
        until = end_now(self._session)
        return self.count_deleted(BinlogPosition(since), until, SkippedEntries(until)) > 0

    def _set_earlier_start(self, began: GtidState) -> None:
        """Record the current rows as the backfill, except those logged after `began`."""
        session, url, table = self._session, self._url, self._table
        with open_snapshot(session, url) as (snapshot, _, until):
            self._copy_keys(snapshot)
        skipped = SkippedEntries(until)
        logged = pending_rows(session, url, table, BinlogPosition(began), until, skipped)
        keys = ((stored_id(row.persistence_id), row.sequence_nr) for row in logged)
        while block := list(islice(keys, BLOCK_ROWS)):
            session.rows(load("binlog", "remove_before_events"), {**self._named, "keys": block})
        with session.transaction():
            skipped.store(session, table)
            write_state(session, self._reader, {BEGAN: str(began)})

    def _copy_keys(self, snapshot: MysqlSession) -> None:
        for block in snapshot.blocks(self._sql.get("binlog", "keys"), BLOCK_ROWS):
            self._add_keys(block)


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


def _require_none_prepared(session: MysqlSession) -> None:
    """Refuse prepared transactions: their rows are logged before the position of their commit."""
    prepared = session.rows(load("open_transactions", "prepared"))
    if prepared:
        transactions = count_of(len(prepared), "transaction is", "transactions are")
        raise SetupError(
            f"MySQL: {transactions} prepared (XA), and would be lost",
            "end them (XA RECOVER lists them), and run the command again",
            code="transaction-blocks",
        )
