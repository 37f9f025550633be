"""The relay's reports to the service port: commits and failures as they happen, and its state."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from bridge.core.clean_up import CleanUpReport
from bridge.core.model.cursor import Cursor
from bridge.core.model.parking import ParkedEntity, ParkingKey
from bridge.core.relay.batching import BatchStep
from bridge.core.relay.effects import Failed
from bridge.errors import BridgeError
from bridge.records.outbound import OutboundRecord

__all__ = ["CommitReport", "InstanceReport", "ShardObserver", "ShardReport"]


@dataclass(frozen=True, slots=True)
class CommitReport:
    """One committed Kafka transaction.

    Attributes:
        before, after: the shard's cursor before and after it.
        duplicates: rows dropped as duplicates since the previous commit.
        dead_letters: events that it parked.
        parked: the shard's parked entities; valid only during the call.
        may_be_late: False if none of its records can be late, which spares a search.
    """

    before: Cursor
    after: Cursor
    steps: Sequence[BatchStep[OutboundRecord]]
    duration_ms: float
    duplicates: int
    dead_letters: int
    parked: Mapping[ParkingKey, ParkedEntity]
    may_be_late: bool


class ShardObserver:
    """Receives the events of all shards, on their threads, and must not block.

    This base class ignores them.
    """

    def committed(self, commit: CommitReport) -> None:
        """Handle a committed transaction."""

    def failed(self, shard: int, failure: Failed, *, in_transaction: bool) -> None:
        """Handle a failed effect."""

    def rows_missing(self, shard: int, count: int) -> None:
        """Handle rows of the backfill that were gone before the shard read them."""

    def cleaned(self, report: CleanUpReport, deleted: int) -> None:
        """Handle a step of the clean-up, which has deleted so many rows."""

    def switched_over(self, shard: int) -> None:
        """Handle a switch-over to a database that provably holds all that the cursor covers."""


@dataclass(frozen=True, slots=True)
class ShardReport:
    """The state of a shard that is assigned to this process.

    Attributes:
        claimed: it has committed a cursor, so it owns the shard.
        proven: it has also published rows, or found none to publish.
        error: why it does not work now; None when it does, or is still starting.
    """

    claimed: bool = False
    proven: bool = False
    error: BridgeError | None = None


@dataclass(frozen=True, slots=True)
class InstanceReport:
    """The state of a relay instance.

    Attributes:
        shards: those that are assigned to it, by number.
        error: why it has not joined its group yet, or could not take over as a standby.
    """

    shards: Mapping[int, ShardReport] = field(default_factory=dict)
    error: BridgeError | None = None
