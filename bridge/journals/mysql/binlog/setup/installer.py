"""The `Installer` for the `binlog` ordering: it also knows which events only the log holds."""

from collections.abc import Sequence

from bridge.core.model.gtids import GtidState
from bridge.core.model.positions import BinlogPosition, Position
from bridge.errors import OperatorError, SetupError
from bridge.journals.log.gap import LOG_GAP_KEY, UNREAD_KEY, log_start_record, unread_flag
from bridge.journals.mysql.binlog.gaps import SkippedEntries, recorded_gap
from bridge.journals.mysql.binlog.gtid_range import end_now, oldest_retained
from bridge.journals.mysql.binlog.setup.checks import retention_risks
from bridge.journals.mysql.binlog.setup.numbered_start import (
    NumberedStart,
    numbering_of,
    request_start,
    start_of,
)
from bridge.journals.mysql.binlog.setup.reset_detector import require_same_log
from bridge.journals.mysql.binlog.setup.start import PURGED, BinlogStart, KeyedStart, start_position
from bridge.journals.mysql.db.catalog import engine_of
from bridge.journals.mysql.db.session import MysqlSession, connect
from bridge.journals.mysql.db.state import read_state, write_state
from bridge.journals.mysql.db.table import STATE_TABLE
from bridge.journals.mysql.setup.ddl import Ddl
from bridge.journals.mysql.setup.inspect import check_primary
from bridge.journals.mysql.setup.installer import MysqlInstaller
from bridge.journals.ports.findings import refuse
from bridge.journals.ports.risks import Risk
from bridge.journals.ports.start import StartRecord

__all__ = ["KeyedInstaller", "OutboxInstaller"]


class _BinlogInstaller(MysqlInstaller):
    """Installs for the reader that the table names."""

    def install(self, relay_role: str | None) -> None:
        with self._connection() as (session, _):
            if self._began(session) is not None and recorded_gap(session, self._relay) is None:
                state = read_state(session, *self._relay)
                if (flag := unread_flag(state)) != state.get(UNREAD_KEY, ""):
                    refuse(check_primary(session))
                    write_state(session, self._relay, {UNREAD_KEY: flag})
        super().install(relay_role)

    def risks(self) -> Sequence[Risk]:
        """Implement `SeesRisks`."""
        with connect(self._url, "checking the binary log's retention") as session:
            return list(retention_risks(session))

    def is_in_use(self) -> bool:
        """Implement `SeesRisks`."""
        with self._connection() as (session, _):
            has_state = engine_of(session, STATE_TABLE) is not None
            return has_state and bool(read_state(session, *self._relay))

    def start_record(self) -> StartRecord:
        """Implement `RecordsStart`."""
        with self._connection() as (session, _):
            gap = recorded_gap(session, self._relay)
            return log_start_record(read_state(session, *self._relay), gap.why if gap else None)

    def only_in_log(self, position: Position | None) -> int:
        with self._connection() as (session, ddl):
            if (began := self._began(session)) is None:
                return 0
            since = position if isinstance(position, BinlogPosition) else BinlogPosition(began)
            if not self._continues(session, ddl, since.taken):
                since = BinlogPosition(oldest_retained(session))
            start = start_of(session, self._url, self._table, ddl.statements)
            return start.count_deleted(since, end_now(session))

    def log_gap(self, position: Position | None) -> str | None:
        with self._connection() as (session, ddl):
            if (began := self._began(session)) is None:
                return None
            taken = position.taken if isinstance(position, BinlogPosition) else None
            gap = recorded_gap(session, self._relay)
            if gap and (taken is None or gap.until is None or not taken.covers(gap.until)):
                return gap.why
            if taken is not None and not end_now(session).covers(taken):
                return None  # a restored database: the cursor has read all that it has
            if taken is not None and self._continues(session, ddl, taken):
                return None
            # After a failover the cursor may be in another history, while the whole log is there.
            is_after_start = taken is None or taken.covers(began)
            return None if is_after_start and self._continues(session, ddl, began) else PURGED

    def accept_log_gap(self) -> None:
        with self._connection() as (session, _):
            if recorded_gap(session, self._relay):
                write_state(session, self._relay, {LOG_GAP_KEY: ""})

    def _began(self, session: MysqlSession) -> GtidState | None:
        return start_position(session, self._relay) if engine_of(session, STATE_TABLE) else None

    def _continues(self, session: MysqlSession, ddl: Ddl, taken: GtidState) -> bool:
        try:
            require_same_log(session, self._relay, self._table.table)
        except OperatorError:
            return False
        return BinlogStart(session, self._url, self._table, ddl.statements).is_available(taken)


class KeyedInstaller(_BinlogInstaller):
    """For a table with sequence numbers, whose `install` needs no cursor to replace a start."""

    def skipped_by_new_cursor(self, position: Position | None) -> int:
        if not isinstance(position, BinlogPosition):
            return 0
        with self._connection() as (session, ddl):
            began = self._began(session)
            if began is None or not self._continues(session, ddl, position.taken):
                return 0
            start = KeyedStart(session, self._url, self._table, ddl.statements)
            return start.count_deleted(position, began, SkippedEntries(began))


class OutboxInstaller(_BinlogInstaller):
    """For an outbox table, whose start and numbers are kept as long as a cursor can use them."""

    def is_start_purged(self) -> bool:
        """Implement `HasPurgeableStart`."""
        with self._connection() as (session, _):
            if (began := self._began(session)) is None:
                return False
            try:
                require_same_log(session, self._relay, self._table.table)
                return not began.covers(oldest_retained(session))
            except OperatorError, SetupError:  # `install` handles or reports the cause
                return False

    def replace_start_if_purged(self, position: Position | None) -> None:
        """Implement `HasPurgeableStart`."""
        with self._connection() as (session, _):
            if (numbering := numbering_of(session, self._relay)) is None:
                return
            if isinstance(position, BinlogPosition):
                is_replaced = position.last_number < numbering.last
                if is_replaced or position.taken.covers(oldest_retained(session)):
                    return
            refuse(check_primary(session))
            request_start(session, self._relay, PURGED)

    def relist_rows(self, position: Position | None, _used: int, /) -> None:
        """Implement `RelistsRows`."""
        if not isinstance(position, BinlogPosition):
            return
        if not (self.is_start_purged() or self.deleted_from_backfill(0)):
            return
        with self._connection() as (session, ddl):
            numbering = numbering_of(session, self._relay)
            is_same_start = numbering is not None and numbering.start == self._start
            if is_same_start and self._continues(session, ddl, position.taken):
                refuse(check_primary(session))
                request_start(session, self._relay, PURGED)
                NumberedStart(session, self._url, self._table, ddl.statements).renew(self._start)
