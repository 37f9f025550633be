"""The public `Projection` class."""

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, Literal, TypedDict, Unpack, overload
from uuid import UUID

from bridge.config import Config
from bridge.kafka.client.brokers import Brokers
from bridge.projections.restarting import RestartingWorker
from bridge.projections.running import Running, run_in_background
from bridge.projections.spec import ProjectionSpec, Start
from bridge.projections.stores.base import OffsetStore
from bridge.projections.waiting import wait_for_event, wait_for_event_sync
from bridge.projections.worker.assemble import assemble_worker
from bridge.records.inbound import Event

__all__ = ["Projection"]


class _Options(TypedDict, total=False):
    on_error: Literal["retry", "stop", "dead_letter"]
    on_reset: Callable[[Any], object] | None
    on_failure: Callable[[Exception, Event | None], object] | None
    timeout_s: float | None
    concurrency: int
    parallel: bool
    replaces: str | None


@dataclass(frozen=True)
class Projection(ProjectionSpec):
    """Builds a read model from the topics of some tags.

    Attributes:
        name: lower-case letters, digits and single dashes. Offsets are stored under it.
        tags: the tags to consume. An event with several of them is delivered once.
        handler: applies one event. For ``exactly_once`` it is `async def handler(event, tx)`, or a
            plain function, which gets a synchronous connection. For ``at_least_once`` it is
            `handler(event)`, async or plain; a plain function runs on a thread. If it returns an
            awaitable, that is awaited. A `tx` that is annotated with `AsyncSession` or `Session` is
            an ORM session. A `Dispatcher` calls one function for each event type.
        store: the read model's database.
        delivery: with ``exactly_once``, the handler's changes and the offset commit in one
            transaction of `store`. With ``at_least_once``, the offset is stored afterwards, so a
            crash, a lost partition or a database error redelivers up to `batch_max_records` events.
        start: where a projection without stored offsets begins. If a topic's first records were
            deleted, ``beginning`` fails, and ``earliest-available`` starts at the first one left.
            ``now`` leaves out what the topics hold at its first start.
        attempts: how often an event is tried, with backoff, before `on_error` applies.
        batch_max_records: the most events in one transaction.
        batch_handler: instead of `handler`; gets a list of events of one partition, in order. If it
            fails, the list is halved until the event at fault is found.
        on_error: what follows an event's last attempt. With ``retry`` it blocks its partition, and
            is tried until it is applied or skipped. ``stop`` ends the projection. ``dead_letter``
            stores it and its entity's later events in the read model's database, and goes on with
            other entities.
        on_reset: `on_reset(tx)` empties the read model, in the transaction of a reset.
        on_failure: `on_failure(error, event)`, async or plain, gets the exception of each failed
            attempt, for an error tracker. `event` is None if no single event is at fault.
        timeout_s: a call of the handler that takes longer is cancelled, and fails. After a tenth of
            the limit the projection is not ready. By default no call is cancelled, and one that has
            run for 30 s makes the projection unready. None turns that off too.
        concurrency: how many calls of an ``at_least_once`` handler run at once, each for another
            entity.
        parallel: lets the ``exactly_once`` batches of different workers run at the same time. Each
            row of the read model should then belong to one entity.
        replaces: the name of its predecessor in the same store. `Event.replayed` is true for the
            events that the predecessor has applied, and it stays behind that one's workers.
    """

    if TYPE_CHECKING:
        # The generated `__init__`, with the handlers that each delivery calls. `tx` is Any, because
        # its type depends on the store and on the function's own annotation.

        @overload
        def __init__(
            self,
            name: str,
            tags: Sequence[str],
            handler: Callable[[Event, Any], object] | None = ...,
            store: OffsetStore[Any] = ...,
            delivery: Literal["exactly_once"] = ...,
            start: Start = ...,
            attempts: int = ...,
            batch_max_records: int = ...,
            *,
            batch_handler: Callable[[list[Event], Any], object] | None = ...,
            **options: Unpack[_Options],
        ) -> None: ...

        @overload
        def __init__(
            self,
            name: str,
            tags: Sequence[str],
            handler: Callable[[Event], object] | None = ...,
            store: OffsetStore[Any] = ...,
            *,
            delivery: Literal["at_least_once"],
            start: Start = ...,
            attempts: int = ...,
            batch_max_records: int = ...,
            batch_handler: Callable[[list[Event]], object] | None = ...,
            **options: Unpack[_Options],
        ) -> None: ...

        @overload
        def __init__(
            self,
            name: str,
            tags: Sequence[str],
            handler: Callable[[Event], object] | None,
            store: OffsetStore[Any],
            delivery: Literal["at_least_once"],
            start: Start = ...,
            attempts: int = ...,
            batch_max_records: int = ...,
            *,
            batch_handler: Callable[[list[Event]], object] | None = ...,
            **options: Unpack[_Options],
        ) -> None: ...

        def __init__(self, *arguments: Any, **keywords: Any) -> None: ...

    @asynccontextmanager
    async def running(
        self, config: Config, brokers: Brokers | None = None, *, restart: bool = False
    ) -> AsyncIterator[Running]:
        """Run the projection in the background of the block, and finish its batch on exit.

        Args:
            brokers: overrides the configured brokers.
            restart: after a failure, start again with back-off instead of ending the block.

        Raises:
            BridgeError: the projection has failed. The block is cancelled first.
        """
        new_worker = partial(assemble_worker, self, config, brokers)
        worker = RestartingWorker(self.name, new_worker) if restart else new_worker()
        async with run_in_background(worker) as running:
            yield running

    async def wait_for(
        self,
        persistence_id: str | int | UUID,
        sequence_nr: int | str | UUID,
        timeout: float | None = 5.0,
        *,
        tags: Sequence[str] | None = None,
        source: str | None = None,
    ) -> None:
        """Return once an event is in the read model, whichever process applies it.

        It may be awaited in the event loop of any thread.

        Args:
            sequence_nr: the event's number. For an outbox table, whose events bridge numbers, it is
                the row's id instead: its `columns.event_id`, or else its `columns.id`.
            timeout: seconds; None waits without a limit.
            tags: the event's tags. Needed only if the entity's events differ in their first tag
                that the projection reads, because a later one may then be applied first.
            source: the journal's `source`, if several journals have this persistence id.

        Raises:
            TimeoutError: it was not applied in time, or it is a dead letter.
        """
        await wait_for_event(self, str(persistence_id), sequence_nr, timeout, tags, source)

    def wait_for_sync(
        self,
        persistence_id: str | int | UUID,
        sequence_nr: int | str | UUID,
        timeout: float | None = 5.0,
        *,
        tags: Sequence[str] | None = None,
        source: str | None = None,
    ) -> None:
        """Block the calling thread as `wait_for` blocks a task.

        Raises:
            TimeoutError: the event was not applied in time, or it is a dead letter.
            ConfigError: the store is open in an event loop that this call would block.
        """
        wait_for_event_sync(self, str(persistence_id), sequence_nr, timeout, tags, source)
