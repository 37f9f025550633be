"""Guard a handler's transaction on PostgreSQL, and take its turn."""

import re
from collections.abc import Sequence
from time import monotonic
from typing import Any, Final

from bridge.projections.stores.errors import code_of, is_busy
from bridge.projections.stores.repeats import GiveWayError, SmallerBatchesError
from bridge.projections.stores.sql_text import Run
from bridge.projections.stores.transaction_guard import IN_FAILED_TRANSACTION, TransactionGuard
from bridge.projections.stores.turns import TURN_WAIT_S, Turn, TurnNotTakenError

__all__ = ["PostgresGuard"]

# PostgreSQL evaluates a cursor WITH HOLD when its transaction commits. This one fails then, and
# the failure rolls back. A cursor ends with its transaction, so closing it proves that none ended.
_DECLARE: Final = (
    "DECLARE bridge_guard CURSOR WITH HOLD FOR "
    "SELECT current_setting('bridge.a_handler_must_not_commit')"
)

# A statement takes its snapshot before it waits, so the batch needs a new transaction afterwards.
# The session's lock carries the turn into it. That lock lasts only within this one message, and
# AND CHAIN keeps a pooler from giving the session to another client.
_WAIT_AND_BEGIN: Final = """
SET LOCAL statement_timeout = 0;
SET LOCAL lock_timeout = '{wait_s}s';
SELECT pg_advisory_xact_lock({number});
SELECT pg_advisory_lock({number});
COMMIT AND CHAIN;
SELECT {limit_idle}, pg_advisory_xact_lock({number});
SELECT pg_advisory_unlock({number})
"""
_PSYCOPG_IDLE, _PSYCOPG_IN_TRANSACTION, _PSYCOPG_IN_ERROR = 0, 2, 3

# A routine can catch a lock time-out, and so hide that it has left work undone. WHEN OTHERS lets a
# statement time-out pass, so that ends the waits in a database with such a routine. It is the
# second choice, because it also ends a slow statement: it must be well below deadlock_timeout.
# No limit is safe from a routine that catches both. An extension's is trusted to raise it again.
_END_LOCK_WAITS: Final = """
SELECT CASE WHEN bool_or(catches_both AND NOT in_extension) THEN NULL
            WHEN count(*) > 0 THEN set_config('statement_timeout', '100ms', true)
            ELSE set_config('lock_timeout', '1ms', true) END
FROM pg_proc AS p JOIN pg_language AS l ON l.oid = prolang AND lanispl, LATERAL (
  SELECT prosrc ~* CASE WHEN lanname <> 'plpgsql' THEN 'except|catch|eval'
                        ELSE 'query_canceled|operator_intervention|57014|57000' END catches_both,
         EXISTS (SELECT FROM pg_depend
                 WHERE (classid, objid, deptype) = (p.tableoid, p.oid, 'e')) AS in_extension
) AS routine
WHERE p.oid >= 16384  -- those below are built in
  AND (catches_both OR prosrc ~* 'others|lock_not_available|not_in_prerequisite|55P03|55000')
"""
_CATCHING_BLOCK: Final = re.compile(r"(?:^|;|\*/)\s*DO\b.*\bEXCEPTION\b", re.I | re.S | re.M)
_CANCELED: Final = "57014"


class PostgresGuard(TransactionGuard):
    """Implements `TransactionGuard`."""

    _limits_lock_waits = _limits_statements = False

    async def begin(self, lock_wait_s: int | None, isolation_level: str | None) -> None:  # noqa: ARG002
        run = self._connection.exec_driver_sql
        if lock_wait_s is not None:
            self._limits_lock_waits = True
            await run(f"SET LOCAL lock_timeout = '{lock_wait_s}s'")
        await run(f"SET LOCAL idle_in_transaction_session_timeout = {self._max_idle_ms}")

    async def begin_in_turn(self, turn: Turn, isolation_level: str | None) -> None:  # noqa: ARG002
        # The attempt fails while others are waiting, so it overtakes nobody.
        attempt = await self._connection.exec_driver_sql(
            f"SELECT pg_try_advisory_xact_lock({turn.number}) "
            f"AND current_setting('transaction_isolation') = 'read committed', {self._limit_idle}"
        )
        if not attempt.scalar():
            await self._wait_for(turn)
        await turn.note_progress(self._connection)

    async def start(self) -> None:
        if self._limits_lock_waits:
            await self._connection.exec_driver_sql("SET LOCAL lock_timeout TO DEFAULT")
        await self._connection.exec_driver_sql(_DECLARE)
        await super().start()

    async def end_lock_waits(self) -> None:
        limit = (await self._connection.exec_driver_sql(_END_LOCK_WAITS)).scalar()
        if limit is None:
            raise SmallerBatchesError
        self._limits_statements = limit != "1ms"

    def without_waiting(self, sql: str, all_values: Sequence[Any], run: Run) -> str:  # noqa: ARG002
        if _CATCHING_BLOCK.search(sql):
            raise SmallerBatchesError
        return sql

    def gives_way(self, error: BaseException, calls: int) -> GiveWayError | None:
        if self._limits_statements and code_of(error) == _CANCELED:
            return SmallerBatchesError(calls)  # the statement may just be slow
        return super().gives_way(error, calls)

    def passes_at_once(self) -> bool:
        pgconn = getattr(self._driver, "pgconn", None)
        if pgconn is None or self._error or self._ended or self.is_overdue:
            return False
        self._called_s = monotonic()
        is_outermost = self._sync.in_transaction() and not self._sync.in_nested_transaction()
        return bool(is_outermost and pgconn.transaction_status == _PSYCOPG_IN_TRANSACTION)

    def take_table_turn(self, number: int, run: Run) -> bool:
        run(f"SELECT pg_advisory_xact_lock({number})", None)
        return True

    @property
    def _max_idle_ms(self) -> int:
        return int(self._max_idle_s * 1000)

    @property
    def _limit_idle(self) -> str:
        return f"set_config('idle_in_transaction_session_timeout', '{self._max_idle_ms}', true)"

    async def _wait_for(self, turn: Turn) -> None:
        values = {"wait_s": TURN_WAIT_S, "number": turn.number, "limit_idle": self._limit_idle}
        try:
            await self._run_unprepared(_WAIT_AND_BEGIN.format(**values))
        except BaseException as e:
            await self._connection.invalidate()  # the session may have the lock
            if is_busy(e):
                raise TurnNotTakenError from e
            raise
        # The engine's listeners may set up each transaction, for example with SET LOCAL.
        await self._connection.run_sync(lambda connection: connection.dispatch.begin(connection))

    async def _run_unprepared(self, statements: str) -> None:
        driver = self._driver
        if not hasattr(driver, "pgconn"):  # SQLAlchemy prepares each statement for asyncpg
            await driver.execute(statements)
            return
        threshold, driver.prepare_threshold = driver.prepare_threshold, None
        try:
            await self._connection.exec_driver_sql(statements)
        finally:
            driver.prepare_threshold = threshold

    async def _prove_intact(self) -> None:
        await self._connection.exec_driver_sql("CLOSE bridge_guard")

    async def confirm(self) -> None:
        await super().confirm()
        run = self._connection.exec_driver_sql
        if self._limits_statements:
            # The limit does not apply to deferred triggers at the commit, so they run now. The
            # store's own statements may take longer, and are in no routine.
            await run("SET CONSTRAINTS ALL IMMEDIATE")
            await run("SET LOCAL statement_timeout TO DEFAULT")
            await run("SET LOCAL lock_timeout = '1ms'")

    def _is_idle(self) -> bool:
        driver = self._driver
        if hasattr(driver, "pgconn"):
            return bool(driver.pgconn.transaction_status == _PSYCOPG_IDLE)
        return not driver.is_closed() and not driver.is_in_transaction()

    async def _hides_abort(self, error: BaseException | None, *, failed: bool) -> bool:
        if failed or self._sync.closed:
            return False
        if hasattr(self._driver, "pgconn"):
            return bool(self._driver.pgconn.transaction_status == _PSYCOPG_IN_ERROR)
        refusal = None if error is None else await self._ping()  # asyncpg hides the status
        return refusal is not None and code_of(refusal) == IN_FAILED_TRANSACTION
