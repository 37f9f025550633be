"""The ports through which a shard uses Kafka and its group.

Unless a method returns `Failed`, it reports failures by raising `BridgeError`.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol

from bridge.core.model.cursor import Cursor
from bridge.core.model.rows import JournalRow
from bridge.core.relay.batching import Encoded, EncodedRow
from bridge.core.relay.effects import Failed, Verdict
from bridge.errors import BridgeError, UnavailableError
from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.produce.open_transactions import LogEnd, RecordFilter, WrittenRecord
from bridge.kafka.produce.transactional import OffsetCheck
from bridge.records.headers import Header
from bridge.records.outbound import OutboundRecord
from bridge.records.parked_codec import ParkedLedger

__all__ = [
    "CursorStore",
    "EventCopies",
    "Ownership",
    "ParkedStore",
    "PartitionTails",
    "Publisher",
    "Purger",
    "RowFilter",
    "StateReaders",
    "failed",
]


class Publisher(Protocol):
    """The port to transactional publishing; see `TransactionalPublisher`."""

    def open(self, batch_bytes: int) -> Failed | None:
        """Create a producer and fence all earlier ones."""

    def begin(self) -> Failed | None:
        """Begin a transaction."""

    def send(self, records: Iterable[OutboundRecord]) -> Failed | None:
        """Queue records, in order."""

    def commit(
        self, cursor: bytes, headers: Sequence[Header] = (), check: OffsetCheck | None = None
    ) -> Failed | None:
        """Send the cursor, with these headers, and commit unless `check` fails."""

    def is_throttled(self) -> bool:
        """Return whether a quota of the brokers has delayed the latest transactions."""

    def abort_with(
        self, records: Sequence[OutboundRecord], check: OffsetCheck | None = None
    ) -> Failed | None:
        """Write records only to abort them, and drop the producer."""

    def close(self) -> None:
        """Drop the producer."""


class Ownership(Protocol):
    """The port to the shard's assignment. Every call queries the group; nothing is cached."""

    def is_held(self) -> bool:
        """Return whether the shard is assigned to this relay."""


class CursorStore(Protocol):
    """The port to committed cursors."""

    @property
    def read_ends(self) -> Mapping[PartitionId, int]:
        """The end offset up to which the last `latest` has read."""

    def latest(self) -> Cursor | None:
        """Return the last committed cursor."""


class SiblingCursors(Protocol):
    """The port to the cursors of a journal's other shards."""

    def any(self) -> Cursor | None:
        """Return the cursor of any other shard that has one."""


class PartitionTails(Protocol):
    """The port to the end offsets and last records of partitions."""

    def ends(self, partitions: Iterable[PartitionId], /) -> Mapping[PartitionId, LogEnd]:
        """Return the offsets of the partitions that exist."""

    def read(
        self,
        spans: Mapping[PartitionId, tuple[int, int]],
        *,
        committed: bool,
        keep: RecordFilter | None = None,
    ) -> Mapping[PartitionId, list[WrittenRecord]]:
        """Return each partition's records in [start, end); see `KafkaTails`."""


class ParkedStore(Protocol):
    """The port to the topic of parked entities."""

    @property
    def read_ends(self) -> Mapping[PartitionId, int]:
        """The end offset up to which the last `read` has read."""

    def read(self) -> ParkedLedger:
        """Return the whole committed state."""

    def follow(self) -> ParkedLedger:
        """Return the state that is visible now, without waiting for open transactions."""


class EventCopies(Protocol):
    """The port to the copies of parked events in the dead-letter topic."""

    def events(self, persistence_id: str, first: int) -> Iterator[JournalRow]:
        """Yield an entity's committed copies from a sequence number on, in their order."""


@dataclass(frozen=True, slots=True)
class StateReaders:
    """Reads the state topics for one thread of a shard; two threads must not share them.

    Attributes:
        copies: None if parked events are read from the journal.
        later_witness_of: returns the witness of an aborted cursor that continues a sibling's.
    """

    siblings: SiblingCursors
    parked: ParkedStore
    copies: EventCopies | None = None
    later_witness_of: Callable[[Cursor], str | None] = lambda _: None


class Purger(Protocol):
    """Deletes published rows from the journal's database. It handles its own failures."""

    def lead(self, leads: bool, /) -> None:
        """Turn periodic purging on or off, without blocking."""

    def finish(self) -> None:
        """Purge everything possible now. Do not combine it with `lead`."""

    def stop(self) -> None:
        """Stop purging; safe in a signal handler."""

    def close(self) -> None:
        """Stop, and wait briefly for a running purge."""


class RowFilter(Protocol):
    """Filters out already published records while a restored journal is re-anchored."""

    def unsettled(self, rows: Sequence[JournalRow]) -> list[JournalRow]:
        """Return the rows that a topic may lack. Only these are encoded, and then filtered."""

    def filter_rows(
        self, rows: Sequence[Encoded[OutboundRecord]]
    ) -> list[EncodedRow[OutboundRecord]]:
        """Return the rows to publish, each with only the records that its topics lack."""


def failed(error: BridgeError) -> Failed:
    """Return the outcome of an effect that raised `error`."""
    retry = isinstance(error, UnavailableError)
    return Failed(Verdict.RETRY if retry else Verdict.STOP, error)
