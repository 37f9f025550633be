"""The queries of a topic check, which can run beside the reader's work."""

from collections.abc import Callable, Mapping
from typing import NamedTuple

from bridge.core.relay.effects import CheckTopics
from bridge.errors import UnavailableError
from bridge.records.parked_codec import ParkedLedger
from bridge.records.topic_facts import TopicFacts
from bridge.relay.shard.runtime import Inbox, Runtime

__all__ = ["TopicObservation", "TopicWatch"]

_WAIT_MS = 60_000.0
"""The time-out of one wait for the queries; the wait is simply repeated."""


class TopicObservation(NamedTuple):
    """What the brokers have said about the topics of a check.

    Attributes:
        hanging: the error for a hanging transaction, if there is one.
    """

    check: CheckTopics
    facts: Mapping[str, TopicFacts]
    hanging: UnavailableError | None
    ledger: ParkedLedger


class TopicWatch:
    """Runs `observe` on a thread of its own, so that no row waits for the brokers' responses."""

    def __init__(
        self, observe: Callable[[CheckTopics], TopicObservation], runtime: Runtime
    ) -> None:
        self._observe = observe
        self._runtime = runtime
        self._result: Inbox[tuple[TopicObservation | Exception]] | None = None

    def start(self, check: CheckTopics) -> None:
        """Begin the queries of a check."""
        self.take()
        self._result = result = self._runtime.inbox()

        def run() -> None:
            try:
                result.put((self._observe(check),))
            except Exception as e:  # noqa: BLE001 - the check repeats the queries, and raises it
                result.put((e,))

        self._runtime.spawn("bridge-topics", run)

    def take(self) -> TopicObservation | None:
        """Wait for the queries that were begun; None if there are none, or they have failed."""
        result, self._result = self._result, None
        while result is not None:
            for found in result.get(_WAIT_MS) or ():
                return None if isinstance(found, Exception) else found
        return None
