"""The processes under test: relays and projections, restarted when they exit."""

import signal
from collections import Counter
from collections.abc import Sequence
from contextlib import ExitStack
from types import TracebackType
from typing import Self

from bridge.errors import UnavailableError
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.consume.membership import GroupInspector, relay_group_name
from tests.hostile import read_model
from tests.hostile.relays import Relay
from tests.integration.stage import Stage
from tests.waiting import wait_until

__all__ = ["Cluster"]

_INTERNAL_ERROR = 70
_OPERATOR = 6
_FAULTS = (_INTERNAL_ERROR, _OPERATOR, -signal.SIGABRT, -signal.SIGBUS, -signal.SIGSEGV)


class Cluster:
    """`relays` relays of one journal and some projections of it; a context manager.

    Attributes:
        ended: how often a process ended by itself, by name and exit code.
    """

    def __init__(self, stage: Stage, relays: int, projections: int = 0) -> None:
        self._stage = stage
        self._commands: dict[str, tuple[str, ...]] = {
            **{f"relay-{n}": ("relay",) for n in range(relays)},
            **{f"projection-{n}": ("project", read_model.TARGET) for n in range(projections)},
        }
        self._lives = ExitStack()
        self._living: dict[str, Relay] = {}
        group = relay_group_name(stage.app, "orders")
        self._group = GroupInspector(KafkaSettings(stage.servers, {"log_level": "0"}), group)
        self.ended: Counter[tuple[str, int]] = Counter()

    def __enter__(self) -> Self:
        for name in self._commands:
            self.start(name)
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._lives.close()

    def start(self, name: str) -> Relay:
        """Start a process that is not running."""
        process = self._stage.start(name, *self._commands[name])
        self._living[name] = self._lives.enter_context(process)
        return process

    def process(self, name: str) -> Relay:
        """Return the named process, which may have exited."""
        return self._living[name]

    def projections(self) -> list[str]:
        """Names of the projections."""
        return [name for name in self._commands if name.startswith("projection")]

    def relays(self) -> list[str]:
        """Names of the relays."""
        return [name for name in self._commands if name.startswith("relay")]

    def leaders(self) -> Sequence[str]:
        """Return the relays that own a shard according to the group coordinator; wait for one."""
        return wait_until(self._leaders, 60, "a relay that runs a shard")

    def revive(self) -> None:
        """Restart processes that have exited, as a supervisor would.

        Raises:
            AssertionError: a process crashed, or exited for a reason that a restart does not fix.
        """
        for name, process in list(self._living.items()):
            if (code := process.exit_code) is not None:
                log = process.printed()[-4000:]
                assert code not in _FAULTS, f"{name} ended with {code}:\n{log}"
                self.ended[name.split("-")[0], code] += 1
                self.start(name)

    def _leaders(self) -> list[str]:
        try:
            members = self._group.members() or ()
        except UnavailableError:
            return []
        pids = {member.owner.split("/")[1] for member in members if member.shards}
        return [n for n in self.relays() if str(self._living[n].pid) in pids]
