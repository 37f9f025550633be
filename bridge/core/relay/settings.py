"""What the relay's machine decides by, and what it counts."""

from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Literal

from bridge.core.model.backoff import Backoff
from bridge.core.model.cursor import Resharding, Routing
from bridge.core.relay.batching import BatchLimits
from bridge.errors import BridgeError

__all__ = ["Phase", "RelaySettings", "RelayStats"]


class Phase(Enum):
    """Where the relay is in its life."""

    OPENING = auto()
    LOADING_CURSOR = auto()
    ATTACHING = auto()
    CHECKING_TOPICS = auto()
    CLAIMING = auto()
    RUNNING = auto()
    CHECKING_FENCE = auto()
    STOPPED = auto()


@dataclass(frozen=True, slots=True)
class RelaySettings:
    """Everything the machine decides by; times in ms of the machine's clock.

    Attributes:
        owner: id of this process among all that may run this shard.
        start_limit_ms: how long a server may be out of reach before the first success.
        witness_period_ms: age at which the witness is renewed while rows flow.
        topics_period_ms: how often topic ids are compared.
        idle_commit_ms: a relay idle for this long commits a cursor, so that Kafka does not forget
            the transactional id (7 days by default) and with it the fence.
        resharding: the change of all cursors that this relay is a part of.
        pass_commit_ms: how long rows of other shards may be passed without committing a cursor; it
            bounds what a restart reads again.
        max_heads: entities in the inversion guard.
        max_parked: entities that may be parked at a time; one more stops the relay.
        routing: as configured; the relay's cursors carry it.
    """

    app: str
    journal: str
    owner: str
    limits: BatchLimits
    poll_interval_ms: float
    on_inversion: Literal["stop", "late"] = "stop"
    on_poison: Literal["park", "stop"] = "park"
    until_caught_up: bool = False
    shard: int = 0
    shards: int = 1
    start_limit_ms: float = 30_000
    witness_period_ms: float = 5_000
    topics_period_ms: float = 3_000
    idle_commit_ms: float = 300_000
    resharding: Resharding | None = None
    pass_commit_ms: float = 1_000
    max_heads: int = 20_000
    max_parked: int = 10_000
    retry: Backoff = field(default_factory=lambda: Backoff(100, 5_000))
    routing: Routing | None = None


@dataclass(slots=True)
class RelayStats:
    """Counts since the machine was made.

    Attributes:
        stalled: why the journal is not read further, None while it is.
    """

    rows: int = 0
    transactions: int = 0
    failures: int = 0
    fenced: int = 0
    last_error: BridgeError | None = None
    stalled: str | None = None

    def committed(self, rows: int) -> None:
        """One more transaction, with so many rows."""
        self.rows += rows
        self.transactions += 1
