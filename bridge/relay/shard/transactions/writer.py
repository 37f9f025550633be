"""Writes a shard's transactions, with the headers by which recovery identifies their records."""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress

from bridge.core.model.cursor import Cursor
from bridge.core.relay.batching import Encoded, EncodedBlock, Targets
from bridge.core.relay.effects import Failed, Verdict
from bridge.core.relay.manifest import Contents, Manifest, ManifestTracker
from bridge.errors import UnavailableError
from bridge.kafka.client.errors import outage
from bridge.kafka.client.offsets import PartitionId
from bridge.records.cursor_codec import encode_cursor
from bridge.records.headers import Header
from bridge.records.manifest_codec import manifest_header
from bridge.records.outbound import OutboundRecord
from bridge.records.transactions import (
    ABORT_ONLY_ID,
    TransactionRecords,
    fingerprint,
    transaction_header,
    with_transaction_header,
)
from bridge.relay.shard.ports import PartitionTails, Publisher
from bridge.relay.shard.transactions.stale_reads import StaleReadGuard

__all__ = ["TransactionWriter"]

_Rows = tuple[Sequence[Targets], Sequence[tuple[OutboundRecord, ...]]]
"""The partitions and the records of each of some rows."""


class TransactionWriter:
    """Numbers the transactions of one producer, and gives each cursor its manifest.

    After a failure the producer is closed, and `TransactionRecovery` has to run again.

    Attributes:
        transaction: the id of the next transaction, or of the open one.
        tracker: knows where the producer has written.
    """

    def __init__(
        self,
        publisher: Publisher,
        tails: PartitionTails,
        guard: StaleReadGuard,
    ) -> None:
        self._publisher = publisher
        self._tails = tails
        self._guard = guard
        self.transaction = ABORT_ONLY_ID
        self.tracker = ManifestTracker()
        self._begun: set[PartitionId] = set()
        self._counts: Counter[PartitionId] = Counter()
        self._sent: list[_Rows] = []

    def begin(self) -> Failed | None:
        """Begin a transaction.

        Raises:
            BridgeError: the brokers refuse the connection.
        """
        if partitions := self.tracker.due_for_pruning():
            stable: dict[PartitionId, int] = {}
            with suppress(UnavailableError):  # a partition without a leader must not delay others
                stable = {tp: end.stable for tp, end in self._tails.ends(partitions).items()}
            self.tracker.prune(stable)
        self._begun, self._counts, self._sent = set(), Counter(), []
        return self._publisher.begin()

    def send_rows(self, rows: Sequence[Encoded[OutboundRecord]]) -> Failed | None:
        """Queue the records of rows, in order."""
        for row in rows:
            self._counts.update(row.partitions)
            if isinstance(row, EncodedBlock):
                self._sent.append((row.targets, row.records))
            else:
                self._sent.append(((row.partitions,), (row.records,)))
        begins = transaction_header(self.transaction)
        return self._publisher.send(TransactionRecords(rows, begins, self._begun))

    def send(self, records: Sequence[OutboundRecord]) -> Failed | None:
        """Queue records, in order."""
        if not records:
            return None
        partitions = [(record.topic, record.partition) for record in records]
        self._counts.update(partitions)
        self._sent.append(([(tp,) for tp in partitions], [(record,) for record in records]))
        begins, begun = transaction_header(self.transaction), self._begun
        return self._publisher.send([with_transaction_header(r, begins, begun) for r in records])

    def commit(
        self, cursor: Cursor, headers: Sequence[Header] = (), carried: Manifest | None = None
    ) -> Failed | None:
        """Send the cursor, and commit unless one of the producer's reads turns out to be stale.

        Args:
            carried: the entries of earlier producers whose records are still to be written again.

        Raises:
            BridgeError: the brokers refuse the connection.
        """
        contents, id_ = self._contents(), self.transaction
        manifest = self.tracker.manifest(id_, contents)
        offsets: dict[PartitionId, int] = {}

        def check(first_offsets: Mapping[PartitionId, int]) -> Failed | None:
            offsets.update((tp, first_offsets.get(tp, -1)) for tp in contents)
            if min(offsets.values(), default=0) < 0:
                error = outage("a broker has acknowledged records without naming their offset")
                return Failed(Verdict.NEW_PRODUCER, error)
            return self._guard.check(first_offsets)

        listed = manifest_header({**manifest, **(carried or {})}, id_.producer)
        own = [transaction_header(id_), listed, *headers]
        if failure := self._publisher.commit(encode_cursor(cursor), own, check):
            return failure
        self.transaction, self._sent = id_.next, []
        if self.tracker.committed(manifest, offsets):
            return None
        # Other producers have written much meanwhile. Exact offsets spare the next start a search.
        return self.begin() or self.commit(cursor, headers, carried)

    def _contents(self) -> dict[PartitionId, Contents]:
        first = _edges(self._sent, len(self._counts), 1)
        last = _edges(self._sent, len(self._counts), -1)
        return {tp: Contents(count, first[tp], last[tp]) for tp, count in self._counts.items()}


def _edges(sent: Sequence[_Rows], partitions: int, step: int) -> dict[PartitionId, int]:
    """Return the fingerprint of each partition's first record; with a `step` of -1, its last.

    Only those rows' records are built.
    """
    found: dict[PartitionId, int] = {}
    for targets, records in sent[::step]:
        for at in _new_rows(targets, found, step):
            for record in records[at][::step]:
                if (record.topic, record.partition) not in found:
                    found[record.topic, record.partition] = fingerprint(record)
            if len(found) == partitions:
                return found
    return found


def _new_rows(
    targets: Sequence[Targets], found: Mapping[PartitionId, int], step: int
) -> Iterable[int]:
    """Yield the index of each row that has a partition which is not in `found` yet."""
    for at in range(len(targets))[::step]:
        for tp in targets[at]:
            if tp not in found:
                yield at
                break
