"""Follow a projection until it has caught up, for `bridge projection reset --wait`."""

from collections.abc import Callable

from bridge.clock import wall_clock_ms
from bridge.config import Config
from bridge.errors import OperatorError
from bridge.ops.projection.status import error_line, projection_status
from bridge.ops.projection.topics import SubscribedTopics
from bridge.projections.hints import command
from bridge.projections.spec import ProjectionSpec
from bridge.projections.worker.blocked import KEEPS_FAILING

__all__ = ["CatchUp"]

_ABANDONED_CHECKS = 20
"""Consecutive checks that find a blocked partition without a worker. A rebalance takes fewer."""


class CatchUp:
    """Measures the way to the high watermarks of `target`.

    Args:
        say: gets a line for each event that blocks a partition.
    """

    def __init__(
        self,
        projection: ProjectionSpec,
        config: Config,
        target: SubscribedTopics,
        say: Callable[[str], object],
    ) -> None:
        self._projection = projection
        self._config = config
        self._ends = {tp: log.end for tp, log in target.logs.items()}
        self._say = say
        self._named: dict[str, int] = {}
        self._abandoned = 0

    async def lag(self) -> int:
        """Return the offsets that remain.

        Raises:
            OperatorError: an event blocks a partition, and keeps failing or has no worker.
        """
        status = await projection_status(self._projection, self._config)
        lag = status["rebuild"]["events_left"] if status["rebuild"] else 0
        abandoned = None
        for partition in status["partitions"]:
            end = self._ends.get((partition["topic"], partition["partition"]), 0)
            left = max(0, end - (partition["offset"] or 0))
            lag += left
            if left and (error := partition["last_error"]) and error["blocking"]:
                name = "{topic}[{partition}]".format_map(partition)
                line = f"{name} is {error_line(error, wall_clock_ms())}"
                if self._named.get(name) != error["offset"]:
                    self._named[name] = error["offset"]
                    self._say(line)
                if error["message"].endswith(KEEPS_FAILING):
                    raise OperatorError(
                        f"projection {self._projection.name}: {line}",
                        "the read model is incomplete: remove the cause, or run "
                        f"{command('skip', self._projection.name)}; running workers then go on",
                        code="projection-handler",
                    )
                if not partition["owner"]:
                    abandoned = line
        self._abandoned = self._abandoned + 1 if abandoned else 0
        if self._abandoned >= _ABANDONED_CHECKS:
            raise OperatorError(
                f"projection {self._projection.name}: {abandoned}, and has no worker",
                "the read model is incomplete: correct the handler or run "
                f"{command('skip', self._projection.name)}, and start the workers",
                code="projection-handler",
            )
        return lag
