"""Call a handler inside an `atomic` block, and detect what would lose its writes."""

import re
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from typing import Any, Final

from django.db import Error, connections
from django.db.transaction import atomic

from bridge.django.routing import reads_follow_writes
from bridge.projections import Dispatcher
from bridge.projections.handlers.calling import finish
from bridge.projections.stores.base import HandlerMisuseError
from bridge.projections.stores.errors import is_transient

__all__ = ["call_atomically", "finish_here"]

_WRITE: Final = re.compile(r"\s*(INSERT|UPDATE|DELETE|REPLACE|MERGE|TRUNCATE)\b", re.IGNORECASE)
_CLOSED: Final = "the handler closed Django's connection; it must leave that to the projection"
_BROKEN: Final = (
    "the handler caught the error of a statement or called set_rollback, which has aborted the "
    "transaction; run such a statement inside transaction.atomic()"
)


def call_atomically(connection: Any, call: Callable[[Any], object]) -> None:
    """Run `call(connection)` to its end, in the connection's open transaction.

    Raises:
        HandlerMisuseError: it is async, writes to another database, or breaks the transaction.
    """
    errors: list[Exception] = []

    def watch(execute: Callable[..., object], *arguments: Any) -> object:
        try:
            return execute(*arguments)
        except Error as e:
            if not errors or not is_transient(errors[0]):
                errors[:] = [e]
            raise

    def refuse_writes(execute: Callable[..., object], sql: object, *arguments: Any) -> object:
        if isinstance(sql, str) and _WRITE.match(sql):
            raise HandlerMisuseError(
                f"the handler wrote to database {arguments[-1]['connection'].alias!r}, but its "
                f"transaction is in {connection.alias!r}; correct the store's `using` or the "
                "database router, or write in transaction.on_commit()"
            )
        return execute(sql, *arguments)

    with ExitStack() as block:
        for wrapper in connections.all():
            block.enter_context(
                wrapper.execute_wrapper(watch if wrapper is connection else refuse_writes)
            )
            if wrapper is not connection:  # outside `atomic`, Django would call a function at once
                wrapper.on_commit = connection.on_commit  # type: ignore[method-assign]
                block.callback(vars(wrapper).pop, "on_commit", None)
        block.enter_context(reads_follow_writes())
        block.enter_context(atomic(connection.alias, savepoint=False))
        finish_here(call(connection))
        if connection.closed_in_transaction:
            raise HandlerMisuseError(_CLOSED)
        if connection.needs_rollback:
            raise HandlerMisuseError(_BROKEN) from next(iter(errors), None)


def finish_here(result: Any) -> None:
    """Complete a handler's call without an event loop. Raises HandlerMisuseError if it needs one.

    A `Dispatcher` that is given a transaction never suspends for a plain function.
    """
    is_dispatch = getattr(result, "cr_code", None) is Dispatcher.__call__.__code__
    with closing(result if is_dispatch else finish(result)) as steps, suppress(StopIteration):
        steps.send(None)
        raise RuntimeError("a handler's call was suspended outside an event loop")
