"""The interface of a store whose framework ties connections to threads."""

from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, AbstractContextManager, nullcontext
from contextvars import ContextVar
from typing import Any, Final, Protocol, runtime_checkable

__all__ = ["PLAIN_ONLY", "HandlerHost", "thread_scope"]

PLAIN_ONLY: Final = (
    "Django's async queries would run outside the store's transaction; write it as a plain "
    "function, with the synchronous ORM"
)

thread_scope: ContextVar[Callable[[], AbstractContextManager[object]]] = ContextVar(
    "thread_scope", default=nullcontext
)
"""Encloses a plain function that is called without a transaction, on that function's thread."""


@runtime_checkable
class HandlerHost(Protocol):
    """A store that takes part in calling handlers."""

    async def call_in_transaction(self, tx: Any, call: Callable[[Any], object]) -> None:
        """Run `call` to its end on the transaction's thread, with the framework's connection."""

    def outside_transaction(self) -> AbstractAsyncContextManager[None]:
        """Enclose one call of an ``at_least_once`` handler."""
