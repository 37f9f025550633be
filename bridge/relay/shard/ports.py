"""What the relay needs of the brokers and of the group, and how their failures are reported."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Protocol

from bridge.core.model.cursor import Cursor
from bridge.core.relay.batching import EncodedRow
from bridge.core.relay.effects import Failed, Verdict
from bridge.envelope.headers import Header
from bridge.envelope.parked_codec import ParkedLedger
from bridge.envelope.records import OutboundRecord
from bridge.errors import BridgeError, UnavailableError
from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.produce.open_transactions import LogEnd, WrittenRecord
from bridge.kafka.produce.publisher import OffsetCheck

__all__ = [
    "CursorStore",
    "Ownership",
    "ParkedStore",
    "PartitionTails",
    "Publisher",
    "Purger",
    "RowFilter",
    "SiblingCursors",
    "failed",
]


class Publisher(Protocol):
    """The port to transactional publishing; see `bridge.kafka.produce.publisher.KafkaPublisher`."""

    def open(self, batch_bytes: int) -> Failed | None:
        """Make a producer and fence every earlier one."""

    def begin(self) -> Failed | None:
        """Begin a transaction."""

    def send(self, records: Sequence[OutboundRecord]) -> Failed | None:
        """Queue records, in order."""

    def commit(
        self, cursor: bytes, headers: Sequence[Header] = (), check: OffsetCheck | None = None
    ) -> Failed | None:
        """Send the cursor, with these headers, and commit unless `check` fails."""

    def abort_with(
        self, records: Sequence[OutboundRecord], check: OffsetCheck | None = None
    ) -> Failed | None:
        """Write records only to abort them, and drop the producer."""

    def close(self) -> None:
        """Drop the producer."""


class Ownership(Protocol):
    """The port to who is to run the shard; asked of whoever decides it, not remembered."""

    def is_held(self) -> bool:
        """Whether this relay is to run the shard; raises errors of :mod:`bridge.errors`."""


class CursorStore(Protocol):
    """The port to committed cursors."""

    @property
    def read_ends(self) -> Mapping[PartitionId, int]:
        """The end offset up to which the last `latest` has read."""

    def latest(self) -> Cursor | None:
        """The last committed cursor; raises errors of :mod:`bridge.errors`."""


class SiblingCursors(Protocol):
    """The port to the cursors of a journal's other shards."""

    def any(self) -> Cursor | None:
        """The cursor of one that has begun; raises errors of :mod:`bridge.errors`."""


class PartitionTails(Protocol):
    """The port to the ends of partitions; raises errors of :mod:`bridge.errors`."""

    def ends(self, places: Iterable[PartitionId]) -> Mapping[PartitionId, LogEnd]:
        """The ends of partitions; those that do not exist are left out."""

    def read(
        self, spans: Mapping[PartitionId, tuple[int, int]], *, committed: bool
    ) -> Mapping[PartitionId, Sequence[WrittenRecord]]:
        """The records of [start, end) of each partition; all, or what readers get."""


class ParkedStore(Protocol):
    """The port to what is parked; raises errors of :mod:`bridge.errors`."""

    @property
    def read_ends(self) -> Mapping[PartitionId, int]:
        """The end offset up to which the last `read` has read."""

    def read(self) -> ParkedLedger:
        """Everything that is committed."""

    def follow(self) -> ParkedLedger:
        """What is visible by now, without waiting."""


class Purger(Protocol):
    """Removes what is published from the journal's database; its failures are its own."""

    def lead(self, leads: bool, /) -> None:
        """Purge from time to time, as long as this relay leads; returns at once."""

    def finish(self) -> None:
        """Purge everything that can go now; not beside `lead`."""

    def stop(self) -> None:
        """Purge nothing more; safe in a signal handler."""

    def close(self) -> None:
        """Stop, and give the purge a moment to end."""


class RowFilter(Protocol):
    """The port to what the topics hold already, while a restored journal is re-anchored."""

    def sift(self, rows: Sequence[EncodedRow[OutboundRecord]]) -> list[EncodedRow[OutboundRecord]]:
        """Rows that are to be published, with those records only that their topics lack."""


def failed(error: BridgeError) -> Failed:
    """The outcome of an effect that raised `error`."""
    retry = isinstance(error, UnavailableError)
    return Failed(Verdict.RETRY if retry else Verdict.STOP, error)
