"""Run an ordinary relay and projection in the background while the demo writes."""

import asyncio
from contextlib import suppress

from bridge.config import Config
from bridge.demo.background import Background
from bridge.demo.readmodel import ReadModel
from bridge.kafka.client.brokers import Brokers
from bridge.projections import Projection, Running
from bridge.projections.running import first_of
from bridge.relay.factory import assemble_relay

__all__ = ["BridgePipeline"]

_CATCH_UP_S = 20.0
"""Events that are not applied within this time count as lost."""


class BridgePipeline:
    """Runs journal → relay → topic → projection → read model until stopped."""

    def __init__(
        self, config: Config, journal: str, brokers: Brokers, read_model: ReadModel
    ) -> None:
        self._driver = assemble_relay(config, journal, until_caught_up=False, brokers=brokers)
        self._worker = _ProjectionThread(read_model.projection(), config, brokers)
        self._relay = Background("relay", self._driver.run)

    def check(self) -> None:
        """Re-raise a failure of the relay or the projection."""
        self._relay.check()
        self._worker.thread.check()

    def finish(self) -> None:
        """Stop the relay, then the projection once it has applied all published events."""
        self._driver.stop()
        self._relay.join()
        self._worker.catch_up()
        self.check()

    def stop(self) -> None:
        """Stop both without catching up."""
        self._driver.stop()
        self._worker.stop()
        self._relay.join()


class _ProjectionThread:
    """A projection on its own thread and event loop."""

    def __init__(self, projection: Projection, config: Config, brokers: Brokers) -> None:
        self._projection = projection
        self._config = config
        self._brokers = brokers
        self._loop = asyncio.new_event_loop()
        self._catch_up = asyncio.Event()
        self._stop = asyncio.Event()
        self.thread = Background("projection", self._run)

    def catch_up(self) -> None:
        """Wait up to `_CATCH_UP_S` for the projection to catch up, then stop it."""
        self._signal(self._catch_up)
        self.thread.join(_CATCH_UP_S)
        self.stop()

    def stop(self) -> None:
        """Stop the projection and wait for its thread."""
        self._signal(self._stop)
        self.thread.join()

    def _signal(self, event: asyncio.Event) -> None:
        with suppress(RuntimeError):  # the loop is already closed
            self._loop.call_soon_threadsafe(event.set)

    def _run(self) -> None:
        with asyncio.Runner(loop_factory=lambda: self._loop) as runner:
            runner.run(self._work())

    async def _work(self) -> None:
        async with self._projection.running(self._config, self._brokers) as running:
            await first_of(self._stop.wait(), self._applied_all(running))

    async def _applied_all(self, running: Running) -> None:
        await self._catch_up.wait()
        await running.until_caught_up()
