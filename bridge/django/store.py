"""Read models that are Django models."""

import asyncio
import re
from collections.abc import AsyncIterator, Callable, Hashable, Iterator, Mapping
from contextlib import AbstractContextManager, asynccontextmanager, contextmanager
from typing import Any, Final, cast

from asgiref.sync import sync_to_async
from django.db import (
    DEFAULT_DB_ALIAS,
    Error,
    InterfaceError,
    OperationalError,
    close_old_connections,
    connections,
)
from sqlalchemy.ext.asyncio import AsyncConnection

from bridge.django.atomic import call_atomically
from bridge.django.connection_thread import ConnectionThread
from bridge.django.engine import django_engine, thread_of
from bridge.django.routing import reads_follow_writes
from bridge.django.unpooled import SpareConnections, pooled_aliases, return_to_pools
from bridge.errors import UnavailableError
from bridge.logs import get_logger
from bridge.projections.handlers.hosting import thread_scope
from bridge.projections.handlers.on_commit import OnCommitBacklog, worker_backlog
from bridge.projections.handlers.threads import call_on_thread
from bridge.projections.stores.base import BusyError, HandlerMisuseError, causes
from bridge.projections.stores.database import ReadModelDatabase
from bridge.projections.stores.errors import code_of
from bridge.projections.stores.sql import IsolationLevel, SqlStore
from bridge.projections.stores.statement_watch import watch_of

__all__ = ["DjangoStore"]

_log = get_logger("bridge.projection")

_ON_COMMIT: Final = "bridge_on_commit"
_NOT_CONNECTED: Final = ("mysql 0", "mysql 1040", "mysql 2002", "mysql 2003")
_PSYCOPG_NOT_CONNECTED: Final = re.compile("connect|consuming input|flushing|resolve host")
"""psycopg's own errors have no SQLSTATE."""


class DjangoStore(SqlStore):
    """Stores offsets in a database of Django's, in the transaction in which handlers use the ORM.

    An ``exactly_once`` handler is a plain function. It runs inside an `atomic` block, and its `tx`
    is Django's connection.

    Args:
        using: the database's alias in `settings.DATABASES`.
        max_idle_s, isolation_level: as for `SqlStore`.

    Raises:
        ConfigError: Django has no such database, or bridge does not support its engine.
    """

    _wants_own_schema = False  # the app's migrations and models have the tables

    def __init__(
        self,
        using: str = DEFAULT_DB_ALIAS,
        *,
        max_idle_s: float = 60.0,
        isolation_level: IsolationLevel | None = None,
    ) -> None:
        self.using = using
        engine = django_engine(using)
        super().__init__(engine, max_idle_s=max_idle_s, isolation_level=isolation_level)
        self._connected = _DjangoDatabase(
            engine, self._tables, max_idle_s, isolation_level, owns_engine=True
        )

    @property
    def location(self) -> Hashable:
        return self.using

    async def call_in_transaction(self, tx: AsyncConnection, call: Callable[[Any], object]) -> None:
        thread = await thread_of(tx)
        try:
            tx.info[_ON_COMMIT] += await thread.run(_call_guarded, thread, tx, call)
        finally:
            if thread.is_abandoned or not thread.is_open:
                await tx.invalidate()

    @asynccontextmanager
    async def outside_transaction(self) -> AsyncIterator[None]:
        is_plain = False

        def scope() -> AbstractContextManager[None]:
            nonlocal is_plain
            is_plain = True
            return cast("_DjangoDatabase", self._connected).like_a_request()

        async def release() -> None:
            if not is_plain and pooled_aliases():
                await sync_to_async(return_to_pools)()

        # An async handler's queries run on a thread of asgiref's, which the application shares.
        token = thread_scope.set(scope)
        try:
            with reads_follow_writes():
                yield
        except Error:
            await sync_to_async(close_old_connections)()
            raise
        except Exception:
            await release()
            raise
        finally:
            thread_scope.reset(token)
        await release()

    async def after_handler(self, tx: AsyncConnection, *, failed: bool) -> None:
        try:
            await super().after_handler(tx, failed=failed)
        except HandlerMisuseError as e:
            e.args = (str(e).replace("tx.begin_nested()", "transaction.atomic()"),)
            raise

    def is_gone(self, error: BaseException) -> bool:
        is_gone = super().is_gone
        return any(is_gone(cause) or _is_disconnected(cause) for cause in causes(error))

    def is_transient(self, error: BaseException) -> bool:
        return super().is_transient(error) or any(map(_is_disconnected, causes(error)))


class _DjangoDatabase(ReadModelDatabase):
    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self._backlog = OnCommitBacklog()
        self._spare = SpareConnections()

    async def disconnect(self) -> None:
        """Also finish the `on_commit` functions of work outside a worker, such as a reset."""
        async with self._backlog:
            await super().disconnect()
            await call_on_thread(self._spare.close)

    @asynccontextmanager
    async def guarded(
        self, doing: str, offsets: Mapping[str, object], **options: Any
    ) -> AsyncIterator[AsyncConnection]:
        """Run the handlers' `on_commit` functions afterwards, outside any transaction."""
        hooks: list[Callable[[], object]] = []
        backlog, unconfirmed = worker_backlog.get(self._backlog), 0
        try:
            async with super().guarded(doing, offsets, **options) as tx:
                tx.info[_ON_COMMIT] = hooks
                yield tx
                unconfirmed = len(hooks)
        except asyncio.CancelledError:
            backlog.lose(unconfirmed)
            raise
        except UnavailableError as e:
            if unconfirmed and not isinstance(e, BusyError):  # it may have committed
                _log.error("on_commit_dropped", number=unconfirmed, error=e.what)
            raise
        if hooks:
            await backlog.run(hooks, self.like_a_request, self.max_idle_s or None)

    @contextmanager
    def like_a_request(self) -> Iterator[None]:
        """Replace this thread's connections if they are pooled, broken or past `CONN_MAX_AGE`."""
        with self._spare.lent():
            close_old_connections()
            try:
                yield
            finally:
                close_old_connections()


def _call_guarded(
    thread: ConnectionThread, tx: AsyncConnection, call: Callable[[Any], object]
) -> list[Callable[[], object]]:
    """Call a handler, and show its statements to the watch. Return its `on_commit` functions."""
    statements, wrapper = watch_of(tx), thread.wrapper

    def watch(execute: Callable[..., object], sql: Any, values: Any, many: bool, at: Any) -> object:
        if thread.is_abandoned:
            raise InterfaceError("the handler was cancelled, and its transaction is rolled back")
        sql = statements.before(sql, values, run, many=many)
        try:
            result = execute(sql, values, many, at)
        except Error as e:
            statements.note_error(e.__cause__ or e)
            raise
        statements.after(at["cursor"])
        return result

    def run(sql: str, values: Any) -> list[Any]:
        with wrapper.cursor() as cursor:
            cursor.execute(sql, values)
            return list(cursor.fetchall())

    wrapper.run_on_commit = []
    try:
        with wrapper.execute_wrapper(watch):
            call_atomically(wrapper, call)
    finally:
        for other in connections.all(initialized_only=True):
            if other is not wrapper:
                other.close_if_unusable_or_obsolete()
    return [hook for _, hook, _ in wrapper.run_on_commit]


def _is_disconnected(error: BaseException) -> bool:
    """Return whether an error of Django's means that it has no connection to the server."""
    origin = error.__cause__
    if not isinstance(error, OperationalError | InterfaceError) or origin is None:
        return False
    if type(origin).__module__.startswith("psycopg") and not code_of(origin):
        return _PSYCOPG_NOT_CONNECTED.search(str(origin)) is not None
    return code_of(origin) in _NOT_CONNECTED
