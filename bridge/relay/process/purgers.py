"""Several purgers as one."""

from collections.abc import Sequence

from bridge.relay.shard.ports import Purger

__all__ = ["Purgers"]


class Purgers:
    """A `Purger` that passes each call on."""

    def __init__(self, purgers: Sequence[Purger]) -> None:
        self._purgers = purgers

    def lead(self, leads: bool, /) -> None:
        for purger in self._purgers:
            purger.lead(leads)

    def finish(self) -> None:
        for purger in self._purgers:
            purger.finish()

    def stop(self) -> None:
        for purger in self._purgers:
            purger.stop()

    def close(self) -> None:
        for purger in self._purgers:
            purger.close()
