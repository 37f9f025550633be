"""Give a function an ORM session on the projection's transaction, if it is annotated with one.

Each call has its own session, which is flushed before the call counts as done. So a failure belongs
to the event that caused it, and no cached row outlives a statement of another function.
"""

from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final, TypeGuard

from sqlalchemy import Connection
from sqlalchemy.exc import InvalidRequestError
from sqlalchemy.ext.asyncio import AsyncConnection, AsyncSession
from sqlalchemy.orm import Session

from bridge.errors import ConfigError
from bridge.projections.handlers.calling import call_with, finish
from bridge.projections.handlers.off_loop import off_loop, run_sync
from bridge.projections.handlers.signatures import (
    defined_at,
    is_async,
    name_of,
    resolved,
    signature_of,
)
from bridge.projections.stores.base import HandlerMisuseError

__all__ = [
    "SessionClass",
    "call_in_session",
    "flush_location",
    "is_failed_flush",
    "is_session_class",
    "require_same_kind",
    "session_class_of",
    "with_session",
]

_Function = Callable[..., Any]
type SessionClass = type[Session] | type[AsyncSession]

_OPTIONS: Final[dict[str, Any]] = {
    # The session's commit only flushes, and needs no savepoint.
    "join_transaction_mode": "rollback_only",
    "expire_on_commit": False,
    # Closing discards pending objects; this way it does not go unnoticed.
    "close_resets_only": False,
}
_FAILED_FLUSH: Final = "bridge_failed_flush"
_FLUSH_LOCATION: Final = "bridge_flush_location"
_CLOSED: Final = (
    "the handler closed or rolled back its session; it must leave that to the projection"
)
_HIDDEN: Final = (
    "the handler caught the error of a flush, which has rolled back the transaction; flush such "
    "changes inside tx.begin_nested()"
)


def is_session_class(kind: object) -> TypeGuard[SessionClass]:
    """Return whether this is `Session`, `AsyncSession`, or a subclass."""
    return isinstance(kind, type) and issubclass(kind, Session | AsyncSession)


def require_same_kind(function: _Function, annotation: object) -> None:
    """Raise ConfigError if a function cannot use the session or connection that it asks for."""
    if not isinstance(annotation, type):
        return
    if issubclass(annotation, Session | Connection) and is_async(function):
        problem, fix = "is async", "AsyncSession or AsyncConnection, or remove `async`"
    elif issubclass(annotation, AsyncSession | AsyncConnection) and not is_async(function):
        problem, fix = "is not async", "Session or Connection, or write `async def`"
    else:
        return
    raise ConfigError(
        f"{name_of(function)} {problem}, but takes {annotation.__name__}", f"annotate it with {fix}"
    )


def session_class_of(function: _Function, position: int) -> SessionClass | None:
    """Return the session class that annotates a function's parameter `tx`, at this position.

    Raises:
        ConfigError: the function is async and the session is not, or the reverse.
    """
    if hasattr(function, "__wrapped__") and not _forwards_arguments(function):
        return None  # the annotations are not the decorator's, which may open the session itself
    for parameter in list(signature_of(function).parameters.values())[position : position + 1]:
        kind = None
        with suppress(Exception):  # a handler need not have annotations that can be evaluated
            kind = resolved(parameter.annotation, function)
        if is_session_class(kind):
            require_same_kind(function, kind)
            return kind
    return None


def with_session(function: _Function, position: int) -> _Function:
    """Return a function that replaces its last argument, `tx`, with a session if that is wanted."""
    kind = session_class_of(function, position)
    if kind is None:
        return function

    async def call(*arguments: Any) -> None:
        *others, tx = arguments
        await call_in_session(function, kind, tx, lambda session: function(*others, session))

    return call


async def call_in_session(
    function: _Function, kind: SessionClass, tx: Any, call: Callable[[Any], object]
) -> None:
    """Run `call` with a session on `tx`, and flush it.

    Args:
        function: the user's function that `call` calls, for messages.
        tx: anything but an `AsyncConnection` is passed on, such as the caller's own session.
    """
    if not isinstance(tx, AsyncConnection):
        await call_with(tx, call, plain=issubclass(kind, Session))
    elif issubclass(kind, Session):
        await off_loop(tx, lambda: _call_and_flush(function, kind, tx, call))
    else:
        await _call_and_flush(function, kind, tx, call)


async def _call_and_flush(
    function: _Function, kind: SessionClass, tx: AsyncConnection, call: Callable[[Any], object]
) -> None:
    session: Any = kind(tx if issubclass(kind, AsyncSession) else tx.sync_connection, **_OPTIONS)  # type: ignore[arg-type]
    plain: Session = getattr(session, "sync_session", session)
    flushing = False
    try:
        await run_sync(tx, lambda _: plain.connection())  # so that the guard sees a rollback
        if session is plain:
            await call_with(tx, lambda _: call(plain), plain=True)
        else:
            await finish(call(session))
        flushing = True
        await run_sync(tx, lambda _: _flush(plain))
    except Exception as e:
        vars(e)[_FAILED_FLUSH] = flushing or not plain.is_active  # its class may be frozen
        if flushing:
            vars(e)[_FLUSH_LOCATION] = defined_at(function)
        raise
    finally:
        await run_sync(tx, lambda _: plain.close())


def flush_location(error: BaseException) -> str | None:
    """Return where a function is defined, if this error arose in the flush after its return."""
    return getattr(error, _FLUSH_LOCATION, None)


def is_failed_flush(error: BaseException) -> bool:
    """Return whether a session has rolled back the transaction by itself, which is no misuse."""
    return getattr(error, _FAILED_FLUSH, False)


def _flush(session: Session) -> None:
    if not session.is_active:
        raise HandlerMisuseError(_HIDDEN)
    try:
        session.connection()
    except InvalidRequestError as e:
        raise HandlerMisuseError(_CLOSED) from e
    session.commit()  # unlike `flush`, it also releases the savepoints that were left open


def _forwards_arguments(function: _Function) -> bool:
    parameters = signature_of(function, follow_wrapped=False).parameters.values()
    return any(parameter.kind is parameter.VAR_POSITIONAL for parameter in parameters)
