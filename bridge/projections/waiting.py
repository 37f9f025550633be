"""Wait until an event is in a read model, from any thread and any event loop.

Connections belong to one event loop. Unless a `SqlStore` is open in the caller's, a copy of it is
polled in the loop of a background thread, which all callers in the process share. Either way the
poll has a pool of its own.
"""

import asyncio
import os
import sys
import threading
from collections import defaultdict
from collections.abc import AsyncIterator, Coroutine, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Any, Final
from uuid import UUID
from weakref import WeakKeyDictionary, WeakValueDictionary

from bridge.errors import ConfigError, shortened
from bridge.logs import get_logger
from bridge.projections.row_ids import OUTBOX_MARKS, has_reached, lacks_ids, row_key
from bridge.projections.shared_poll import Poll, SharedPoll, Waiter
from bridge.projections.spec import ProjectionSpec
from bridge.projections.stores.base import OffsetStore, opened
from bridge.projections.stores.sql import SqlStore
from bridge.projections.stores.sql_control import SqlControl

__all__ = ["WAIT_IN_ATOMIC", "wait_for_event", "wait_for_event_sync"]

_log = get_logger("bridge.projection")


_polls: Final = WeakValueDictionary[tuple[int, asyncio.AbstractEventLoop], SharedPoll]()
"""By the store's id and the event loop. Each lives as long as it has waiters."""

WAIT_IN_ATOMIC: Final = (
    "the wait is inside an open atomic block, and no relay sees that block's events before it "
    "commits. Wait after the block; with ATOMIC_REQUESTS, mark the view non_atomic_requests"
)

_BY_ROW_ID: Final = (
    "; for an outbox table, give the row's `columns.event_id`, or else its `columns.id`"
)
_NO_ROW_IDS: Final = (
    "; no applied record of this outbox table has had the id of its row: name that column in "
    "`columns.id` and in `columns.headers`, run `bridge init`, and restart relays and workers"
)

IDLE_S = 2.0
"""How long a copy keeps its connections after a poll. PostgreSQL's DROP DATABASE waits for 5 s."""


async def wait_for_event(
    projection: ProjectionSpec,
    persistence_id: str,
    sequence_nr: int | str | UUID,
    timeout_s: float | None,
    tags: Sequence[str] | None,
    source: str | None,
) -> None:
    """Poll the store; see `Projection.wait_for`."""
    first = [tag for tag in tags or () if tag in projection.tags][:1]
    if tags is not None and not first:
        named = ", ".join(tags)
        raise ConfigError(f"projection {projection.name} reads none of the tags {named}")
    entity, wanted = persistence_id.encode(), _number_or_id(sequence_nr)
    row = row_key(entity, str(wanted))
    waiter = Waiter(projection.name, entity, wanted, row, tuple(first), source)
    store, loop = projection.store, asyncio.get_running_loop()
    if isinstance(store, SqlStore) and store.event_loop is not loop:
        loop = _backgrounds[-1].loop()
    try:
        async with asyncio.timeout(timeout_s):
            await _run_in(loop, _join(store, waiter))
    except TimeoutError:
        raise TimeoutError(
            f"projection {projection.name} has not applied event "
            f"{shortened(repr(persistence_id))}/{sequence_nr} within {timeout_s} s{waiter.remark}"
        ) from waiter.outage


def _number_or_id(given: int | str | UUID) -> int | str:
    if not isinstance(given, str | UUID):
        return int(given)
    with suppress(ValueError):
        if str(number := int(given)) == given:
            return number
    return str(given)


def wait_for_event_sync(projection: ProjectionSpec, *arguments: Any) -> None:
    """Block this thread on `wait_for_event`, which takes the same arguments."""
    store, loop = projection.store, asyncio._get_running_loop()
    if loop is not None and isinstance(store, SqlStore) and store.event_loop is loop:
        raise ConfigError(
            f"wait_for_sync would block the event loop that runs the store of {projection.name}",
            "use `await wait_for(…)` there, or call it on another thread",
        )

    async def wait() -> TimeoutError | None:
        try:
            await wait_for_event(projection, *arguments)
        except TimeoutError as e:  # a future would replace it with one that has no cause
            return e
        return None

    background = _backgrounds[-1].loop()
    waiting = asyncio.run_coroutine_threadsafe(wait(), background)
    try:
        if timeout := waiting.result():
            if _is_in_atomic_block():
                hint = f"{WAIT_IN_ATOMIC}; in a test, use bridge.django.testing.run_inline"
                timeout.args = (f"{timeout}: {hint}",)
                # Views catch the error, so its text alone would not be seen.
                _log.warning("wait_in_transaction", projection=projection.name, hint=hint)
            raise timeout
    finally:
        waiting.cancel()  # after a KeyboardInterrupt


def _is_in_atomic_block() -> bool:
    """Return whether this thread has a transaction of Django's open, without importing Django."""
    db = sys.modules.get("django.db")
    if db is None or not sys.modules["django.conf"].settings.configured:
        return False
    return any(
        connection.in_atomic_block for connection in db.connections.all(initialized_only=True)
    )


def _refuse_django_on_gevent() -> None:
    """All greenlets would see the background loop, and Django would refuse their queries."""
    monkey = sys.modules.get("gevent.monkey")
    is_checked = "django.db" in sys.modules and not os.environ.get("DJANGO_ALLOW_ASYNC_UNSAFE")
    if is_checked and monkey and monkey.is_module_patched("threading"):
        raise ConfigError(
            "waiting for a projection needs a real thread, which gevent has replaced",
            "serve the views that wait with threads, as `gunicorn -k gthread` does",
        )


async def _join(store: OffsetStore[Any], waiter: Waiter) -> None:
    key = (id(store), asyncio.get_running_loop())
    await _polls.setdefault(key, SharedPoll(partial(_connect, store))).wait(waiter)


@asynccontextmanager
async def _connect(store: OffsetStore[Any]) -> AsyncIterator[Poll]:
    if isinstance(store, SqlStore):
        yield partial(_poll, store)
    else:
        async with opened(store):
            yield partial(_applied, store)


async def _applied(
    store: OffsetStore[Any], waiters: Sequence[Waiter], *, beside_worker: bool = False
) -> list[Waiter]:
    """Query an open store; a `SqlStore` for all entities at once."""
    control = store.control
    groups = defaultdict(list)
    for waiter in waiters:
        groups[waiter.projection, waiter.tags or None, waiter.source].append(waiter)
    applied = []
    for (projection, tags, source), group in groups.items():
        if isinstance(control, SqlControl):
            reader = control.for_waiters() if beside_worker else control
            ids = list({waiter.entity for waiter in group})
            rows = {waiter.row: waiter.entity for waiter in group}
            reached = await reader.reached(projection, ids, tags, source, rows)
            if reached.keys() & OUTBOX_MARKS:
                for waiter in group:
                    waiter.remark = _NO_ROW_IDS if lacks_ids(reached) else _BY_ROW_ID
            applied += [
                waiter
                for waiter in group
                if waiter.row in reached or has_reached(reached.get(waiter.entity), waiter.wanted)
            ]
        else:
            has = partial(control.has_applied, projection, tags=tags, source=source)
            applied += [
                waiter for waiter in group if await has(waiter.entity.decode(), waiter.wanted)
            ]
    return applied


async def _poll(store: SqlStore, waiters: Sequence[Waiter]) -> list[Waiter]:
    """Query a store or its copy, in the event loop that has the connections."""
    here, home = asyncio.get_running_loop(), store.event_loop
    background = _backgrounds[-1]
    copy = background.copy_of(store)
    if copy and home is not here:
        return await _run_in(background.loop(), copy.poll(waiters))

    async def run() -> list[Waiter]:
        async with opened(store):
            return await _applied(store, waiters, beside_worker=copy is not None)

    if copy:
        return await run()
    # SQLite in memory has no copy, so its callers meet in one loop. Cancelling a statement would
    # close its only connection, and so delete the database.
    return await asyncio.shield(_run_in(home or background.loop(), run()))


async def _run_in[T](loop: asyncio.AbstractEventLoop, work: Coroutine[Any, Any, T]) -> T:
    if loop is asyncio.get_running_loop():
        return await work
    return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(work, loop))


class _Copy:
    """The copy of a store, which stays open until it has been idle for `IDLE_S`."""

    def __init__(self, store: SqlStore) -> None:
        self._store = store
        self._timer: asyncio.TimerHandle | None = None
        """Set while this object counts as one user of the store."""
        self._closing: set[asyncio.Task[None]] = set()

    async def poll(self, waiters: Sequence[Waiter]) -> list[Waiter]:
        await self._store.open()
        stays_open = False
        try:
            result = await _applied(self._store, waiters)
            if self._timer is None:
                stays_open = True
            else:
                self._timer.cancel()
            self._timer = asyncio.get_running_loop().call_later(IDLE_S, self._release)
            return result
        finally:
            if not stays_open:
                await self._store.close()

    def _release(self) -> None:
        async def close() -> None:
            with suppress(Exception):  # the connections are broken already
                await self._store.close()

        self._timer, task = None, asyncio.create_task(close())
        self._closing.add(task)
        task.add_done_callback(self._closing.discard)


class _Background:
    """One process's thread, which starts at its first use, and its copies of stores."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._copies = WeakKeyDictionary[SqlStore, _Copy | None]()

    def loop(self) -> asyncio.AbstractEventLoop:
        with self._lock:
            if self._loop is None:
                _refuse_django_on_gevent()
                loop = asyncio.new_event_loop()
                threading.Thread(target=loop.run_forever, name="bridge-wait", daemon=True).start()
                self._loop = loop
            return self._loop

    def copy_of(self, store: SqlStore) -> _Copy | None:
        with self._lock:
            if store not in self._copies:
                copy = store.with_own_pool()
                self._copies[store] = None if copy is None else _Copy(copy)
            return self._copies[store]


_backgrounds = [_Background()]
"""The last is this process's. The others are kept, or their finalizers would close the parent's
connections."""

os.register_at_fork(after_in_child=lambda: _backgrounds.append(_Background()))
