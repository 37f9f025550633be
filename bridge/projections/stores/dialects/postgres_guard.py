"""Guard a handler's transaction on PostgreSQL, and take its turn."""

from typing import Final

from bridge.projections.stores.errors import code_of, is_busy
from bridge.projections.stores.read_locks import Run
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
_PSYCOPG_IDLE, _PSYCOPG_IN_ERROR = 0, 3


class PostgresGuard(TransactionGuard):
    """Implements `TransactionGuard`."""

    _limits_lock_waits = False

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
        await self._connection.exec_driver_sql("SET LOCAL lock_timeout = '1ms'")  # 0 is no limit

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

    def _is_idle(self) -> bool:
        driver = self._driver
        if hasattr(driver, "pgconn"):
            return bool(driver.pgconn.transaction_status == _PSYCOPG_IDLE)
        return not driver.is_closed() and not driver.is_in_transaction()

    async def _hides_abort(self, error: BaseException | None, *, failed: bool) -> bool:
        if failed or self._connection.closed:
            return False
        if hasattr(self._driver, "pgconn"):
            return bool(self._driver.pgconn.transaction_status == _PSYCOPG_IN_ERROR)
        refusal = None if error is None else await self._ping()  # asyncpg hides the status
        return refusal is not None and code_of(refusal) == IN_FAILED_TRANSACTION
