"""Guard a handler's transaction on MariaDB and MySQL, which have no way to refuse a commit.

Statements and driver calls that would end it are refused before they are sent. One can still get
through, such as a COMMIT in a stored procedure. The savepoint is then gone, and the offset is not
stored yet.
"""

import math
import re
from collections.abc import Mapping, Sequence
from contextlib import closing
from typing import Any, Final, NoReturn
from uuid import uuid4

from sqlalchemy import Connection, event

from bridge.projections.stores.base import HandlerMisuseError
from bridge.projections.stores.dialects.mysql_probes import Probes
from bridge.projections.stores.errors import is_busy, is_lock_timeout
from bridge.projections.stores.repeats import GiveWayError, SmallerBatchesError
from bridge.projections.stores.sql_text import Run
from bridge.projections.stores.transaction_guard import ENDED, TransactionGuard
from bridge.projections.stores.turns import TURN_WAIT_S, Turn, TurnNotTakenError

__all__ = ["MysqlGuard", "ends_transaction"]

_ENDING: Final = re.compile(
    r"""(?:\s|/\*.*?\*/|(?:--\s|\#)[^\n]*)*+
    (?: COMMIT | ROLLBACK (?!\s+(?:WORK\s+)?TO\b) | BEGIN (?!\s+NOT\s+ATOMIC\b) | START | XA
      | SET \s+ (?:SESSION\s+|@@(?:SESSION\.)?)? AUTOCOMMIT \s*=\s* (?:1|ON|TRUE)
      | CREATE (?!\s+(?:OR\s+REPLACE\s+)?TEMPORARY\b) | DROP (?!\s+(?:TEMPORARY|PREPARE)\b)
      | ALTER | RENAME | TRUNCATE | LOCK | GRANT | REVOKE | FLUSH | OPTIMIZE | REPAIR | CHECK
      | ANALYZE \s+ (?:\w+\s+)? TABLES?
    )\b""",
    re.IGNORECASE | re.VERBOSE | re.DOTALL,
)
_DRIVER_CALLS: Final = ("autocommit", "begin", "commit", "rollback")
_IMPLICIT: Final = f"{ENDED}; TRUNCATE, LOCK TABLES and DDL statements also commit"
_ROUTINES: Final = """
SELECT routine_name, routine_definition FROM information_schema.routines
WHERE routine_schema = DATABASE()
UNION ALL
SELECT event_object_table, action_statement FROM information_schema.triggers
WHERE trigger_schema = DATABASE()
"""
_CATCHES: Final = re.compile(r"\bHANDLER\s+FOR\s+(?!NOT\s+FOUND\s*[^\s,])", re.IGNORECASE)
_WORD: Final = re.compile(r"[\w$]+")
_TABLE_WAIT_S: Final = 2
"""The server finds no deadlock between a named lock and a row's, so the batch soon starts again."""


def ends_transaction(statement: str) -> bool:
    """Return whether a statement begins like one that commits or rolls back."""
    return _ENDING.match(statement) is not None


class MysqlGuard(TransactionGuard):
    """Implements `TransactionGuard`."""

    refuses_commits = False
    _restore: tuple[str, ...] = ()
    _table_wait_s = _TABLE_WAIT_S
    _is_watching = _has_refused = False
    _probes: Probes | None = None
    _routines: frozenset[str] = frozenset()

    async def begin(self, lock_wait_s: int | None, isolation_level: str | None) -> None:
        await self._set_limits(lock_wait_s)
        await self._isolate(isolation_level)

    async def begin_in_turn(self, turn: Turn, isolation_level: str | None) -> None:
        run, name = self._connection.exec_driver_sql, f"'bridge_turn_{turn.number}'"
        await self._set_limits(None)
        self._restore = (*self._restore, f"@bridge_turn = RELEASE_LOCK({name})")
        if not (await run(f"SELECT GET_LOCK({name}, {TURN_WAIT_S})")).scalar():
            raise TurnNotTakenError
        if turn.has_peers:
            level = isolation_level or await self._connection.get_isolation_level()
            await turn.note_progress(self._connection, locking=level != "READ COMMITTED")
            await run("COMMIT")  # or the handler would read from that statement's snapshot
        await self._isolate(isolation_level)

    async def start(self) -> None:
        run, name = self._connection.exec_driver_sql, f"'bridge_session_{uuid4().hex}'"
        # After a failover the session's id may be another's, so a lock stands for it.
        self._restore = (*self._restore, f"@bridge_turn = RELEASE_LOCK({name})")
        await run(f"DO GET_LOCK({name}, 0)")
        self.kill = f"KILL IS_USED_LOCK({name})"
        await run("SAVEPOINT bridge_guard")
        await super().start()
        for name in _DRIVER_CALLS:
            setattr(self._driver, name, _refuse)
        self._is_watching = True

    async def end_lock_waits(self) -> None:
        self._table_wait_s = 0
        is_mariadb = getattr(self._connection.dialect, "is_mariadb", False)
        self._probes = None if is_mariadb else Probes()
        await self._set({"innodb_lock_wait_timeout": 0 if is_mariadb else 1})  # the least
        # A routine or a trigger can catch the time-out, and no probe covers its statements.
        routines: Sequence[Any] = (await self._connection.exec_driver_sql(_ROUTINES)).all()
        if self._probes or any(body is None or _CATCHES.search(body) for _, body in routines):
            self._routines = frozenset(name.lower() for name, _ in routines)

    def without_waiting(self, sql: str, all_values: Sequence[Any], run: Run) -> str:
        if self._routines and not self._routines.isdisjoint(_WORD.findall(sql.lower())):
            raise SmallerBatchesError
        if _CATCHES.search(sql):  # a compound statement of MariaDB
            raise SmallerBatchesError
        return self._probes.lock_rows(sql, all_values, run) if self._probes else sql

    def gives_way(self, error: BaseException, calls: int) -> GiveWayError | None:
        if self._probes and is_lock_timeout(error):
            return SmallerBatchesError()  # others use these tables, and may lock their gaps too
        return super().gives_way(error, calls)

    def take_table_turn(self, number: int, run: Run) -> bool:
        name = f"'bridge_table_{number}'"
        release = f"@bridge_turn = RELEASE_LOCK({name})"
        if release in self._restore:
            return True
        self._restore = (*self._restore, release)
        return bool(run(f"SELECT GET_LOCK({name}, {self._table_wait_s})", None)[0][0])

    def inspect(self, statement: str) -> None:
        if ends_transaction(statement):
            self._has_refused = True
            raise HandlerMisuseError(_IMPLICIT)

    async def stop(self) -> None:
        self._stop_watching()
        await super().stop()

    async def commit(self) -> None:
        run = self._connection.exec_driver_sql
        if self._restore:
            await run("COMMIT")  # first: the idle time is limited for as long as locks are held
            await run(f"SET {', '.join(self._restore)}")
        await super().commit()

    async def _set_limits(self, lock_wait_s: int | None) -> None:
        event.listen(self._connection.sync_connection, "rollback", self._roll_back)
        limits = {
            "wait_timeout": math.ceil(self._max_idle_s),
            "innodb_lock_wait_timeout": lock_wait_s,
        }
        if given := {name: value for name, value in limits.items() if value}:
            await self._set(given)

    async def _set(self, limits: Mapping[str, int]) -> None:
        """Neither server has settings that end with the transaction, so save the former ones."""
        saved = (f"@bridge_{name} = @@{name}, @@{name} = {s}" for name, s in limits.items())
        await self._connection.exec_driver_sql(f"SET {', '.join(saved)}")
        self._restore = (*self._restore, *(f"@@{name} = @bridge_{name}" for name in limits))

    async def _isolate(self, level: str | None) -> None:
        if level is not None:
            await self._connection.exec_driver_sql(f"SET TRANSACTION ISOLATION LEVEL {level}")

    async def _prove_intact(self) -> None:
        await self._connection.exec_driver_sql("RELEASE SAVEPOINT bridge_guard")

    async def _hides_abort(self, error: BaseException | None, *, failed: bool) -> bool:
        if self._has_refused:
            raise HandlerMisuseError(_IMPLICIT)
        # After a deadlock the rollback of a savepoint fails too, and its error replaces the first.
        return error is not None and is_busy(error) and (failed or not is_lock_timeout(error))

    def _stop_watching(self) -> None:
        if self._is_watching:
            self._is_watching = False
            for name in _DRIVER_CALLS:
                delattr(self._driver, name)

    def _roll_back(self, connection: Connection) -> None:
        """Roll back, and then restore the settings and give up the turn."""
        restore, self._restore = self._restore, ()
        self._stop_watching()
        if connection.invalidated:
            return
        try:
            super()._roll_back(connection)
            if restore:
                with closing(connection.connection.cursor()) as cursor:
                    cursor.execute(f"SET {', '.join(restore)}")
        except BaseException as e:
            connection.invalidate()  # the server rolls back when the connection closes
            if not isinstance(e, Exception):
                raise


def _refuse(*_: object) -> NoReturn:
    raise HandlerMisuseError(ENDED)
