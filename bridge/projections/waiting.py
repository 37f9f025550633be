"""Wait until an event is in a read model."""

import asyncio
from collections.abc import Sequence

from bridge.core.model.backoff import Backoff
from bridge.errors import ConfigError, UnavailableError, shortened
from bridge.projections.spec import ProjectionSpec
from bridge.projections.stores.base import opened
from bridge.projections.stores.control import require_control

__all__ = ["wait_for_event"]

_POLL_PAUSE = Backoff(first_ms=5, max_ms=100)


async def wait_for_event(
    projection: ProjectionSpec,
    persistence_id: str,
    sequence_nr: int,
    timeout_s: float | None,
    tags: Sequence[str] | None,
    source: str | None,
) -> None:
    """Poll the store; see `Projection.wait_for`."""
    first = [tag for tag in tags or () if tag in projection.tags][:1]
    if tags is not None and not first:
        raise ConfigError(f"projection {projection.name} reads none of the tags {list(tags)}")
    polls, outage = 0, None
    try:
        async with asyncio.timeout(timeout_s):
            while True:
                try:
                    async with opened(projection.store):
                        has_applied = require_control(projection.store, "wait_for").has_applied
                        event = (projection.name, persistence_id, sequence_nr)
                        while not await has_applied(*event, tags=first or None, source=source):
                            polls, outage = polls + 1, None
                            await asyncio.sleep(_POLL_PAUSE.delay_ms(polls) / 1000)
                        return
                except UnavailableError as e:
                    outage = e
                    await asyncio.sleep(_POLL_PAUSE.max_ms / 1000)
    except TimeoutError:
        raise TimeoutError(
            f"projection {projection.name} has not applied event "
            f"{shortened(repr(persistence_id))}/{sequence_nr} within {timeout_s} s"
        ) from outage
