"""The public `Projection` class."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass

from bridge.config import Config
from bridge.kafka.client.brokers import Brokers
from bridge.projections.assemble import assemble_worker
from bridge.projections.running import Running, run_in_background
from bridge.projections.spec import ProjectionSpec

__all__ = ["Projection"]


@dataclass(frozen=True)
class Projection(ProjectionSpec):
    """Builds a read model from the topics of some tags.

    Attributes:
        name: lower-case letters, digits and single dashes. Offsets are stored under it.
        tags: the tags to consume. An event with several of them is delivered once.
        handler: applies one event. For ``exactly_once`` it is `async def handler(event, tx)`, or a
            plain function, which gets a synchronous connection. For ``at_least_once`` it is
            `handler(event)`, async or plain; a plain function runs on a thread. If it returns an
            awaitable, that is awaited.
        store: the read model's database.
        delivery: with ``exactly_once``, the handler's changes and the offset commit in one
            transaction of `store`. With ``at_least_once``, the offset is stored afterwards, so a
            crash, a lost partition or a database error redelivers up to `batch_max_records` events.
        start: applies if there is no stored offset and the topic's first records were deleted:
            ``beginning`` fails, and ``earliest-available`` starts at the first record left.
        attempts: how often an event is tried, with backoff, before the projection stops.
        batch_max_records: the most events in one transaction.
    """

    @asynccontextmanager
    async def running(
        self, config: Config, brokers: Brokers | None = None
    ) -> AsyncIterator[Running]:
        """Run the projection in the background of the block, and finish its batch on exit.

        Args:
            brokers: overrides the configured brokers.

        Raises:
            BridgeError: the projection has failed. The block is cancelled first.
        """
        async with run_in_background(assemble_worker(self, config, brokers)) as running:
            yield running
