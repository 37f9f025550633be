"""Effects that the relay's state machine requests, and the outcomes that the driver reports.

The names of the effects and of the verdicts appear in the log event ``failed``.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum

from bridge.core.model.cursor import Cursor, JournalIdentity, TopicIdentity
from bridge.core.model.parking import ParkedEntity, ReleaseRequest
from bridge.core.model.positions import Position
from bridge.core.model.published_head import PublishedHead
from bridge.core.model.rows import JournalRow, RowKey
from bridge.core.relay.batching import Batch, Encoded, EncodedRow
from bridge.errors import BridgeError

__all__ = [
    "AttachJournal",
    "Attached",
    "CheckTopics",
    "ConfirmFencing",
    "CursorRead",
    "Effect",
    "Failed",
    "IllegalOutcomeError",
    "OpenPublisher",
    "Opened",
    "Outcome",
    "PageRead",
    "ParkedRead",
    "Publish",
    "Published",
    "ReadCursor",
    "ReadPage",
    "ReadParked",
    "ReaderEffect",
    "RenewWitness",
    "Stop",
    "Superseded",
    "TopicsMatch",
    "TopicsPending",
    "Verdict",
    "WaitUntil",
    "WitnessRenewed",
]


class IllegalOutcomeError(Exception):
    """The driver reported an outcome that the machine did not expect: a bug in the driver."""


class Verdict(Enum):
    """How to handle a failure."""

    RETRY = "retry after a pause"
    NEW_PRODUCER = "drop the producer and all that was read for it, start from the cursor"
    FENCED = "find out whether another relay has taken over"
    STOP = "an operator has to act"


@dataclass(frozen=True, slots=True)
class OpenPublisher:
    """Create a producer and fence all earlier ones. `batch_bytes` limits a record batch."""

    batch_bytes: int


@dataclass(frozen=True, slots=True)
class ReadCursor:
    """Read the last committed cursor and the parked entities."""


@dataclass(frozen=True, slots=True)
class AttachJournal:
    """Check that the cursor belongs to this journal, and find the position to read from.

    Without a cursor, the journal must accept `sibling`, another shard's cursor, if there is one.
    `later_witness` may stand in for the cursor's; see `CursorRead`.
    """

    generation: int
    cursor: Cursor | None
    sibling: Cursor | None = None
    later_witness: str | None = None


@dataclass(frozen=True, slots=True)
class CheckTopics:
    """Check that topics are unchanged since first use, and fetch release requests.

    With `fresh` there is no cursor, so no tag topic may hold records. With `may_defer` the reader
    may only begin the check, and report `TopicsPending`.
    """

    generation: int
    stored: tuple[TopicIdentity, ...]
    fresh: bool
    may_defer: bool = False


@dataclass(frozen=True, slots=True)
class ReadPage:
    """Read and encode the rows after `position`.

    With `settle`, the resulting position must be safe to commit even if there are no rows.

    Attributes:
        parked: the persistence ids that are parked once all earlier pages are committed.
        wait_ms: how long the reader may first wait for its log to deliver a row.
    """

    generation: int
    position: Position
    settle: bool
    parked: frozenset[str] = field(default=frozenset(), compare=False)
    wait_ms: float = 0.0


@dataclass(frozen=True, slots=True)
class ReadParked:
    """Read and re-encode up to one page of an entity's first waiting events.

    Attributes:
        uncommitted: the entity's events whose dead letters are not committed yet.
    """

    generation: int
    entity: ParkedEntity
    request: ReleaseRequest
    uncommitted: Sequence[JournalRow] = ()


@dataclass(frozen=True, slots=True)
class RenewWitness:
    """Write a fresh witness into the journal's database; `committed` must stay valid there."""

    generation: int
    committed: JournalIdentity


@dataclass(frozen=True, slots=True)
class Publish[R]:
    """Commit the batch's records and the cursor after them in one transaction."""

    batch: Batch[R]
    cursor: Cursor


@dataclass(frozen=True, slots=True)
class ConfirmFencing:
    """Check whether an owner that is not in `known` has committed a cursor.

    `known` holds this process and the owner of the cursor found at the start: a producer fenced
    before its first commit must not mistake its predecessor for a rival.

    `refused` is that cursor's journal identity, if the journal rejected it. A cursor with another
    identity shows that the predecessor is still running and has renewed its witness.
    """

    known: tuple[str, ...]
    refused: JournalIdentity | None = None

    def is_superseded_by(self, cursor: Cursor) -> bool:
        """Return whether the latest cursor shows that another relay is running the shard."""
        return cursor.owner not in self.known or self.refused not in (None, cursor.identity)


@dataclass(frozen=True, slots=True)
class WaitUntil:
    """Wait until this time (ms on the machine's clock) or the next outcome."""

    at_ms: float


@dataclass(frozen=True, slots=True)
class Stop:
    """Stop the shard. `error` is None after a clean finish."""

    error: BridgeError | None


ReaderEffect = AttachJournal | CheckTopics | ReadPage | ReadParked | RenewWitness
"""The effects that run on the reader thread."""

type Effect[R] = (
    ReaderEffect | OpenPublisher | ReadCursor | Publish[R] | ConfirmFencing | WaitUntil | Stop
)


@dataclass(frozen=True, slots=True)
class Opened:
    """The producer is ready, and all earlier ones are fenced."""


@dataclass(frozen=True, slots=True)
class CursorRead:
    """The shard's committed state.

    Attributes:
        cursor: None if none was ever committed.
        parked: the parked entities, consistent with the cursor: only the producer just opened can
            change either.
        sibling: another shard's cursor if this shard has none, because all shards must share one
            origin. None if no shard has a cursor.
        lost: by entity, the highest sequence number of an event that is in the topics but that a
            restored journal has lost.
        later_witness: of the same producer's last cursor, if that counts as aborted. If its marker
            was lost, the relay saw it committed, and may have replaced the witness of `cursor`.
    """

    cursor: Cursor | None
    parked: Sequence[ParkedEntity] = ()
    sibling: Cursor | None = None
    lost: Mapping[str, int] = field(default_factory=dict)
    later_witness: str | None = None


@dataclass(frozen=True, slots=True)
class Attached:
    """The journal matches the cursor.

    Attributes:
        identity: its current identity, with the witness for the next cursors. After a switch-over
            that lost nothing, its timeline differs from the cursor's.
        position: the position to read from.
        recent: the last events published before `position`, oldest first; seeds the dedupe window.
        remap: makes the events of copies from their originals again, by the present `columns`.
            Any thread may call it; it raises as a read does.
    """

    identity: JournalIdentity
    position: Position
    recent: Sequence[RowKey]
    remap: Callable[[Sequence[JournalRow]], Sequence[JournalRow]] | None = field(
        default=None, compare=False
    )


@dataclass(frozen=True, slots=True)
class TopicsMatch:
    """All topics are unchanged.

    Attributes:
        requests: the open release requests.
    """

    requests: Sequence[ReleaseRequest] = ()


@dataclass(frozen=True, slots=True)
class TopicsPending:
    """The check runs beside the reader. The next `CheckTopics` waits for its outcome."""


@dataclass(frozen=True, slots=True)
class PageRead[R]:
    """The encoded rows of a page; see :class:`bridge.core.model.rows.Page`.

    Attributes:
        topics: the identities of the rows' topics.
        batch_bytes: the largest record batch that all these topics accept.
        read_at_ms: the time of the read, in Unix ms.
        passed: the number of skipped rows, which this relay does not publish.
        late, stalled, rests, checkpoint, pending, blocked, log, missing, repeated, heads: as in
            `Page`.
        can_wait: the next read can wait for rows, so polls need no pauses.
    """

    rows: Sequence[Encoded[R]]
    window: Position
    end: Position
    drained: bool
    topics: Sequence[TopicIdentity]
    batch_bytes: int
    read_at_ms: int = 0
    passed: int = 0
    late: Collection[RowKey] = ()
    stalled: str | None = None
    rests: bool = False
    checkpoint: bool = False
    pending: bool = False
    blocked: str | None = None
    log: str | None = None
    missing: int = 0
    repeated: Sequence[RowKey] = ()
    can_wait: bool = False
    heads: Mapping[str, PublishedHead] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class ParkedRead[R]:
    """The re-encoded rows of a parked entity, by sequence number.

    Attributes:
        more: further rows may follow.
        problem: why the journal could not be read further, if so.
        topics, batch_bytes: as in `PageRead`.
    """

    rows: Sequence[EncodedRow[R]]
    more: bool
    problem: str | None
    topics: Sequence[TopicIdentity]
    batch_bytes: int


@dataclass(frozen=True, slots=True)
class WitnessRenewed:
    """The identity with the fresh witness, durable in the journal's database."""

    identity: JournalIdentity


@dataclass(frozen=True, slots=True)
class Published:
    """The first `steps` steps of the batch are committed, together with `cursor`."""

    steps: int
    cursor: Cursor
    throttled: bool = False


@dataclass(frozen=True, slots=True)
class Superseded:
    """The result of `ConfirmFencing`: the owner that has taken over, or None."""

    by: str | None


@dataclass(frozen=True, slots=True)
class Failed:
    """The effect did not happen (or, for a commit, is not known to have happened)."""

    verdict: Verdict
    error: BridgeError
    throttled: bool = False  # a quota of the brokers has delayed the transaction


type Outcome[R] = (
    Opened
    | CursorRead
    | Attached
    | TopicsMatch
    | TopicsPending
    | PageRead[R]
    | ParkedRead[R]
    | WitnessRenewed
    | Published
    | Superseded
    | Failed
)
