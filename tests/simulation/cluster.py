"""The simulated broker and database, which report to the oracle."""

from collections import Counter
from dataclasses import replace
from random import Random

from bridge.records.cursor_codec import decode_cursor
from bridge.records.outbound import OutboundRecord
from tests.doubles.journals.database import MemoryDatabase, State, StoredRow
from tests.doubles.kafka.broker import MemoryBroker, ProducerSession
from tests.doubles.kafka.broker import _Outcome as Outcome
from tests.doubles.kafka.broker import _Owner as Owner
from tests.doubles.kafka.broker import _Transaction as Transaction
from tests.simulation.oracle import Oracle, number_of

__all__ = ["CURSORS", "HEADS", "PARKED", "CountingDatabase", "SimBroker", "SimDatabase"]

CURSORS, PARKED = "shop--orders--cursors", "shop--orders--parked"
HEADS = "shop--orders--heads"

_INVISIBLE = 0.15
"""Share of the commits whose markers come later."""


class SimBroker(MemoryBroker):
    """A broker that reports its commits to the oracle, and accepts repeated commit requests.

    Committed records can stay invisible for a while, until their markers are written.

    Attributes:
        leader_epoch: of all partitions; it increases with each outage.
        deposed: the stale LSO and high watermark that a former leader still reports, by partition.
    """

    def __init__(self, oracle: Oracle, rng: Random, counts: Counter[str]) -> None:
        super().__init__()
        self.leader_epoch = 1
        self.deposed: dict[tuple[str, int], tuple[int, int]] = {}
        self._counts = counts
        self._oracle = oracle
        self._rng = rng
        self._unmarked: list[tuple[float, Transaction]] = []
        self._written: dict[int, list[tuple[int, OutboundRecord]]] = {}
        self._committed: set[ProducerSession] = set()
        self._undecided: dict[tuple[int, str, int], list[tuple[int, OutboundRecord]]] = {}

    def advance(self, ms: float) -> None:
        super().advance(ms)
        due = [entry for entry in self._unmarked if entry[0] <= self._now_ms]
        for entry in due:
            entry[1].outcome = Outcome.COMMITTED
            self._unmarked.remove(entry)

    def begin(self, session: ProducerSession) -> None:
        self._committed.discard(session)
        super().begin(session)

    def produce(self, session: ProducerSession, record: OutboundRecord) -> int:
        offset = super().produce(session, record)
        transaction = self._owners[session.transactional_id].transaction
        self._written.setdefault(id(transaction), []).append((offset, record))
        return offset

    def commit(self, session: ProducerSession) -> None:
        """Commit. As in Kafka, repeating a successful commit succeeds."""
        owner = self._owners[session.transactional_id]
        done = session in self._committed and owner.epoch == session.epoch
        if done and owner.transaction is None:
            self.require_reachable()
            return
        super().commit(session)
        self._committed.add(session)

    def set_limit(self, topic: str, max_message_bytes: int) -> None:
        """Change the size of a topic's largest record."""
        found = self._topics[topic]
        found.facts = replace(found.facts, max_message_bytes=max_message_bytes)

    def compact(self, rng: Random) -> bool:
        """Clean each compacted partition up to some stable offset; return whether it had work.

        Tombstones stay, and so do records that await recovery: no run lasts for
        ``delete.retention.ms`` or ``min.compaction.lag.ms``.
        """
        removed = 0
        for name in filter(self._topics.__contains__, self._oracle.compacted):
            for partition in self._topics[name].partitions:
                end = max(0, partition.stable - rng.choice((0, 0, 1, 5)))
                kept = {r.key: r.offset for r in partition.committed() if r.offset < end}
                for offset, (_, record) in enumerate(partition.log[:end]):
                    is_obsolete = record is not None and kept.get(record.key) != offset
                    if is_obsolete and not self._oracle.is_owed(name, record):
                        partition.log[offset] = (None, None)
                        removed += 1
        return removed > 0

    def places_in_use(self) -> list[tuple[str, int]]:
        """Partitions with records of open transactions."""
        open_ = (self._written.get(id(owner.transaction), ()) for owner in self._owners.values())
        return sorted({(r.topic, r.partition) for records in open_ for _, r in records})

    def transaction_of(self, session: ProducerSession) -> object:
        """The transaction that is open now; None if there is none, or it is another producer's."""
        owner = self._owners[session.transactional_id]
        return owner.transaction if owner.epoch == session.epoch else None

    def _finish(self, owner: Owner, outcome: Outcome) -> None:
        transaction = owner.transaction
        records = self._written.pop(id(transaction), [])
        super()._finish(owner, outcome)
        if transaction is None:
            return
        decided = self._decided(owner, records, committed=outcome is Outcome.COMMITTED)
        if outcome is Outcome.COMMITTED:
            if self._rng.random() < _INVISIBLE:
                transaction.outcome = Outcome.OPEN
                self._unmarked.append((self._now_ms + self._rng.uniform(1, 400), transaction))
            self._oracle.commit_records(decided)
            for _, record in decided:
                if record.topic == CURSORS and record.value is not None:
                    self._oracle.commit_cursor(decode_cursor(record.value))

    def _decided(
        self, owner: Owner, records: list[tuple[int, OutboundRecord]], *, committed: bool
    ) -> list[tuple[int, OutboundRecord]]:
        """Records whose outcome is written, those of earlier transactions included."""
        decided = []
        for entry in records:
            record = entry[1]
            where = (id(owner), record.topic, record.partition)
            if self._topics[record.topic].partitions[record.partition].has_leader:
                decided += [*self._undecided.pop(where, ()), entry]
                continue
            self._counts["unmarked"] += 1
            self._undecided.setdefault(where, []).append(entry)
            if committed:
                self._oracle.owe(record)
        return decided


class SimDatabase(MemoryDatabase):
    """A database that reports its log to the oracle."""

    def __init__(self, oracle: Oracle) -> None:
        super().__init__()
        self._oracle = oracle

    def gives_id(self, txid: int) -> bool:  # noqa: ARG002
        """Whether a transaction can insert now, or has to wait for another one."""
        return True

    def flush(self) -> None:
        for ended in self._log[self._flushed :]:
            self._oracle.flush_rows(ended.rows)
        super().flush()

    def crash(self) -> None:
        lost = [row for ended in self._log[self._flushed :] for row in ended.rows]
        super().crash()
        self._oracle.lose_rows(lost)

    def promote(self, received: int | None = None) -> None:
        self.crash()
        rows, witnesses = self._content()
        super().promote(received)
        kept_rows, kept_witnesses = self._content()
        self._oracle.end_timeline(
            self.flushed, sorted(rows - kept_rows), witnesses - kept_witnesses
        )

    def _content(self) -> tuple[set[int], set[str]]:
        witnesses = {value for ended in self._log for value in ended.state.values()}
        return {number_of(stored.row) for stored in self.rows()}, witnesses

    def _finish(self, txid: int, rows: tuple[StoredRow, ...], state: State) -> None:
        super()._finish(txid, rows, state)
        self._oracle.commit_rows(rows, len(self._log) - 1)


class CountingDatabase(SimDatabase):
    """Ids are taken from a row that a transaction holds from its first insert to its end."""

    _holder: int | None = None

    @property
    def highest_ordering(self) -> int:
        """The counter's value as other transactions see it."""
        return max((int(stored.row.place[0]) for stored in self.rows()), default=0)

    def gives_id(self, txid: int) -> bool:
        if self._holder is None:
            self._holder = txid
        return self._holder == txid

    def crash(self) -> None:
        super().crash()
        if not self.is_prepared(self._holder):
            self._release()

    def _finish(self, txid: int, rows: tuple[StoredRow, ...], state: State) -> None:
        super()._finish(txid, rows, state)
        if txid == self._holder:
            self._release()

    def _release(self) -> None:
        self._holder = None
        self._next_ordering = self.highest_ordering + 1
