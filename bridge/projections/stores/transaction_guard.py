"""Keep a handler from ending the transaction that holds its effects and the offset.

A commit in the middle of a batch would store the offset of events that are not applied yet, so the
database is made to refuse it, if it can. A rollback is detected before the commit.
"""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from time import monotonic
from typing import Any, ClassVar, Final

from sqlalchemy import Connection
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import AsyncConnection

from bridge.projections.handlers.off_loop import in_loop
from bridge.projections.stores.base import HandlerMisuseError
from bridge.projections.stores.errors import code_of, is_busy, is_gone, is_lock_timeout
from bridge.projections.stores.repeats import GiveWayError
from bridge.projections.stores.sql_text import Run
from bridge.projections.stores.turns import Turn

__all__ = ["ENDED", "IN_FAILED_TRANSACTION", "SESSION_ID", "TransactionGuard"]

ENDED: Final = (
    "the handler committed, rolled back or closed its transaction; it must leave that to the "
    "projection, and use tx.begin_nested() to undo its own work"
)
_ABORTED: Final = (
    "the handler caught the error of a statement, which has aborted the transaction; run such a "
    "statement inside tx.begin_nested()"
)
_DEADLOCK: Final = "a statement met a deadlock or a lock time-out, which ended the transaction"
IN_FAILED_TRANSACTION: Final = "25P02"
SESSION_ID: Final = "bridge_session_id"


class TransactionGuard(ABC):
    """Begins and commits one transaction, and watches it while handlers use it.

    Args:
        driver: the driver's own connection.
        max_idle_s: the server ends the session if the transaction is idle for so long; 0 is never.

    Attributes:
        refuses_commits: False if a handler's commit may get past it; `confirm` then fails.
        session: the server's id of the connection, from `start` on; None for SQLite.
        kill: what another connection must run to end the session, if closing it is not enough.
    """

    refuses_commits: ClassVar[bool] = True

    def __init__(self, connection: AsyncConnection, driver: Any, max_idle_s: float) -> None:
        self.session: int | None = None
        self.kill: str | None = None
        self._connection = connection
        self._sync: Any = connection.sync_connection  # its state is cheaper to read
        self._driver = driver
        self._max_idle_s = max_idle_s
        self._ended = False
        self._error: BaseException | None = None
        self._called_s = 0.0

    @abstractmethod
    async def begin(self, lock_wait_s: int | None, isolation_level: str | None) -> None:
        """Set the transaction's limits, before its first statement.

        Args:
            lock_wait_s: None keeps the engine's setting.
            isolation_level: unless `StoreDialect.isolate` has set it; None keeps the engine's.
        """

    async def begin_in_turn(self, turn: Turn, isolation_level: str | None) -> None:  # noqa: ARG002
        """Wait for the turn, and then `begin`. The turn lasts until the transaction ends.

        This implementation suits a database that has one writer at a time.

        Raises:
            TurnNotTakenError
        """
        await self.begin(None, isolation_level)

    async def start(self) -> None:
        """Refuse commits from now on."""
        self.session = self._connection.info.get(SESSION_ID)
        # A listener would make SQLAlchemy look for others at each statement.
        self._sync._commit_impl = self._refuse_commit
        self._called_s = monotonic()

    @property
    def is_overdue(self) -> bool:
        """Whether the present call has run for so long that the server may have ended it."""
        return 0 < self._max_idle_s <= monotonic() - self._called_s

    @property
    def idle_too_long(self) -> str:
        return (
            f"the handler left its transaction idle for more than {self._max_idle_s:g} s, so "
            "the database ended it; unless the process was frozen, shorten the handler, or "
            "raise the store's max_idle_s"
        )

    async def end_lock_waits(self) -> None:  # noqa: B027
        """Make statements fail if they meet a lock, until the transaction ends.

        Raises:
            SmallerBatchesError: such a failure might go unnoticed.
        """

    def without_waiting(self, sql: str, all_values: Sequence[Any], run: Run) -> str:  # noqa: ARG002
        """Return the SQL to run in place of a statement, after `end_lock_waits`.

        Args:
            all_values: its parameters for each execution; empty if they are unknown.

        Raises:
            SmallerBatchesError: it might wait all the same, or hide that it has met a lock.
        """
        return sql

    def gives_way(self, error: BaseException, calls: int) -> GiveWayError | None:
        """Return what to raise in place of an error, if `end_lock_waits` has caused it."""
        return GiveWayError(calls) if is_lock_timeout(error) else None

    def take_table_turn(self, number: int, run: Run) -> bool:  # noqa: ARG002
        """Take a lock until the transaction ends, in a call of a handler; False if it is taken."""
        return True

    def inspect(self, statement: str) -> None:  # noqa: B027
        """Raise HandlerMisuseError if a handler's statement must not be sent."""

    def note_error(self, error: BaseException) -> None:
        """Record the error of a statement, which the handler may catch."""
        if self._error is None or not is_busy(self._error):
            self._error = error

    def passes_at_once(self) -> bool:
        """Return True if the driver shows that `after_handler` would find nothing."""
        return False

    async def after_handler(self, *, failed: bool) -> None:
        """Check the transaction as `GuardedStore` specifies; usually without a query."""
        connection, error, self._error = self._sync, self._error, None
        was_overdue, self._called_s = self.is_overdue, monotonic()
        if was_overdue and await self._has_timed_out():
            raise HandlerMisuseError(self.idle_too_long)
        if not connection.closed and connection.invalidated:
            return  # the connection broke; its next use reports that
        if await self._hides_abort(error, failed=failed):
            is_transient = error is not None and is_busy(error)
            raise HandlerMisuseError(_DEADLOCK if is_transient else _ABORTED) from error
        if self._ended or connection.closed or not connection.in_transaction() or self._is_idle():
            raise HandlerMisuseError(ENDED)
        # A later rollback of a savepoint left open would undo the events after this one.
        while not failed and connection.in_nested_transaction():
            await in_loop(self._connection.run_sync(_release_savepoint))

    async def confirm(self) -> None:
        """Raise HandlerMisuseError unless this is still the transaction that was started."""
        try:
            await self._prove_intact()
        except DBAPIError as e:
            if is_gone(e) or is_busy(e):
                raise
            aborted = code_of(e) == IN_FAILED_TRANSACTION
            raise HandlerMisuseError(_ABORTED if aborted else ENDED) from e

    async def stop(self) -> None:
        """Allow the transaction to end."""
        vars(self._sync).pop("_commit_impl", None)

    async def commit(self) -> None:
        """Commit the transaction."""
        await self._connection.commit()

    @abstractmethod
    async def _prove_intact(self) -> None:
        """Run a statement that fails if the transaction has ended since `start`."""

    def _is_idle(self) -> bool:
        """Return whether the driver knows that no transaction is open."""
        return False

    async def _hides_abort(self, error: BaseException | None, *, failed: bool) -> bool:  # noqa: ARG002
        """Return whether the transaction is aborted, and the handler's result may not show why."""
        return False

    async def _has_timed_out(self) -> bool:
        if self._connection.closed:
            return False
        error = await self._ping()
        return error is not None and is_gone(error)

    async def _ping(self) -> Exception | None:
        try:
            await in_loop(self._connection.exec_driver_sql("SELECT 1"))
        except Exception as e:  # noqa: BLE001 - the caller classifies it
            return e
        return None

    def _refuse_commit(self) -> None:
        self._ended = True
        # SQLAlchemy now considers the transaction ended, and would not roll it back.
        self._roll_back(self._sync)
        raise HandlerMisuseError(ENDED)

    def _roll_back(self, connection: Connection) -> None:
        connection.dialect.do_rollback(connection.connection)


def _release_savepoint(connection: Any) -> None:
    connection.get_nested_transaction().commit()
