"""Run plain functions on threads that can be abandoned.

A thread cannot be cancelled. In an executor, a hung handler would keep one of its few threads, and
the process could not exit.
"""

import asyncio
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from contextvars import ContextVar, copy_context
from functools import partial
from os import register_at_fork
from queue import SimpleQueue
from threading import Thread

from bridge.projections.handlers.hosting import thread_scope

__all__ = ["call_on_thread", "start_on_thread", "thread_override"]

thread_override = ContextVar[Callable[..., Awaitable[object]] | None]("override", default=None)
"""Replaces `call_on_thread` where a test needs the calls on its own thread."""

type _Calls = SimpleQueue[tuple[Callable[[], object], Future[object]]]

_idle: list[_Calls] = []
"""Threads are used again, because a handler may keep a connection for each."""

register_at_fork(after_in_child=_idle.clear)


async def call_on_thread(function: Callable[..., object], *arguments: object) -> object:
    """Return a function's result. If this is cancelled, the function runs on unobserved."""
    if override := thread_override.get():
        return await override(function, *arguments)
    return await asyncio.wrap_future(start_on_thread(function, *arguments))


def start_on_thread(function: Callable[..., object], *arguments: object) -> Future[object]:
    """Start a function, and return its future."""
    try:
        calls = _idle.pop()
    except IndexError:
        calls = SimpleQueue()
        Thread(target=_serve, args=[calls], name="bridge-handler", daemon=True).start()
    outcome: Future[object] = Future()
    outcome.set_running_or_notify_cancel()
    calls.put((partial(copy_context().run, _in_scope, function, *arguments), outcome))
    return outcome


def _in_scope(function: Callable[..., object], *arguments: object) -> object:
    with thread_scope.get()():
        return function(*arguments)


def _serve(calls: _Calls) -> None:
    while True:
        report = _run(*calls.get())
        _idle.append(calls)  # before the caller wakes, so that its next call finds this thread
        report()
        del report


def _run(call: Callable[[], object], outcome: Future[object]) -> Callable[[], None]:
    try:
        try:
            return partial(outcome.set_result, call())
        except StopIteration as e:  # a future cannot carry it, and would never complete
            raise RuntimeError("the handler raised StopIteration") from e
    except BaseException as e:  # noqa: BLE001 - the caller gets it
        return partial(outcome.set_exception, e)
