"""Settings and counters of the relay's state machine."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Literal

from bridge.core.model.backoff import Backoff
from bridge.core.model.cursor import Resharding, Routing
from bridge.core.relay.batching import BatchLimits
from bridge.errors import BridgeError

__all__ = ["RelaySettings", "RelayStats"]


@dataclass(frozen=True, slots=True)
class RelaySettings:
    """The settings of one shard's state machine; times are in ms.

    Attributes:
        owner: this process's unique name.
        first_pause_ms: the pause after the first empty poll.
        poll_growth: the factor between the pauses after two empty polls. With the default, a pause
            is about a fifth of the time since the last row, until it reaches `poll_interval_ms`.
        start_limit_ms: how long a server may be unreachable before the first success.
        witness_period_ms: the age at which the witness is renewed while the cursor advances.
        topics_period_ms: how often topic ids are compared.
        idle_commit_ms: a relay commits a cursor after this idle time, so that Kafka does not expire
            its transactional id (7 days by default), which would end fencing.
        resharding: the resharding or re-anchoring that this relay carries out.
        pass_commit_ms: how long other shards' rows may be skipped without committing a cursor. It
            bounds the rows that a restart reads again.
        max_heads: entities in the dedupe window.
        max_parked: the most parked entities; one more stops the relay.
        routing: the configured routing, which is stored in the cursors.
        parks_separately: for journals whose tags are aggregate types: whether a type's events can
            wait while other events of the same id are published. That needs a topic of its own.
        writers_reuse_numbers: the application gives the sequence numbers, and each row is read
            once. So a row with an earlier event's number may be a new event.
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
    first_pause_ms: float = 1.0
    poll_growth: float = 1.2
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
    parks_separately: Callable[[str], bool] | None = None
    writers_reuse_numbers: bool = False


@dataclass(slots=True)
class RelayStats:
    """Running totals of one state machine.

    Attributes:
        without_topic: those of the rows that went to no topic, such as for lack of a tag.
        stalled: why reading the journal cannot continue; None if it can.
    """

    rows: int = 0
    without_topic: int = 0
    transactions: int = 0
    failures: int = 0
    fenced: int = 0
    last_error: BridgeError | None = None
    stalled: str | None = None

    def committed(self, rows: int) -> None:
        """Count a committed transaction and its rows."""
        self.rows += rows
        self.transactions += 1
