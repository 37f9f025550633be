"""Recovers the transactions that an earlier producer of the shard left without a marker.

Kafka can end a transaction without writing the marker to a partition that has no leader at that
moment. The records there stay open and block ``read_committed`` consumers, and the shard's next
transaction in that partition would decide their outcome. So a new producer first reads, and only
then writes:

1. Find the last committed cursor. Its own marker may be the missing one: then it counts as
   committed if consumers receive any record of its transaction.
2. Find the committed records that consumers do not receive. The cursor's manifest lists them.
3. Stop if they cannot be identified, or if their topic would reject them.
4. Abort the shard's open transactions. If there were any, the next producer starts at step 1.
5. Write the records of step 2 again, with the cursor.

Steps 1 and 2 give the same result before and after an abort, so a crash at any point loses nothing
(decisions 49 and 131).

The modules of this package use these words for a transaction:

- hanging: it is the shard's, and is still open although its producer has been fenced.
- blocked: it follows another producer's open transaction, so its outcome cannot be read yet.

And these for a record:

- invisible: ``read_committed`` consumers do not receive it; it is aborted or open.
- lost: invisible, although its transaction was committed. Step 5 writes it again.
- unidentified: lost, but incomplete or mixed with another producer's records. Step 3 stops.
- absent: a manifest lists it, but its partition does not have it. That is reported as a loss.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial

from bridge.core.model.cursor import Cursor, TopicIdentity
from bridge.core.model.limits import STAND_IN_PREFIX
from bridge.core.model.losses import LossCause
from bridge.core.model.sharding import Shard
from bridge.core.plurals import count_of
from bridge.core.relay.effects import Failed, Verdict
from bridge.core.relay.manifest import Manifest, ManifestEntry, ManifestTracker
from bridge.core.relay.missing_markers import TransactionId
from bridge.errors import OperatorError, UnavailableError
from bridge.kafka.client.errors import outage
from bridge.kafka.client.offsets import PartitionId
from bridge.logs import get_logger
from bridge.logs.losses import report_loss
from bridge.records.outbound import SEND_TIME, OutboundRecord
from bridge.records.parked_codec import request_key
from bridge.records.topic_facts import TopicFacts
from bridge.records.transactions import (
    ABORT_ONLY_ID,
    LATER_WITNESS_HEADER,
    transaction_header,
    without_transaction,
)
from bridge.relay.shard.ports import CursorStore, PartitionTails, Publisher
from bridge.relay.shard.runtime import Runtime
from bridge.relay.shard.transactions.late_records import LateRecordFilter
from bridge.relay.shard.transactions.lost_records import LostRecordFinder, LostRecords
from bridge.relay.shard.transactions.open_transactions import OpenTransactions, Unsettled
from bridge.relay.shard.transactions.rewriting import fitted, in_transactions
from bridge.relay.shard.transactions.scans import PartitionScanner
from bridge.relay.shard.transactions.scope import ShardScope
from bridge.relay.shard.transactions.stale_reads import StaleReadGuard
from bridge.relay.shard.transactions.writer import TransactionWriter
from bridge.relay.shard.transactions.written_cursors import (
    CursorTail,
    WrittenCursor,
    read_cursor_tail,
)

__all__ = ["RecoveredState", "TransactionRecovery"]

_log = get_logger("bridge.relay")

_NUMBERS_PER_MS = 1_000
"""Spreads the first producer numbers, so that journals which share a topic rarely have the same."""


@dataclass(frozen=True, slots=True)
class RecoveredState:
    """A shard's state after recovery.

    Attributes:
        cursor: the last committed cursor, if any.
        later_witness: see `CursorRead`.
        resumed: the transaction that has committed `cursor`, if that is known.
    """

    cursor: Cursor | None
    later_witness: str | None = None
    resumed: TransactionId | None = None


class TransactionRecovery:
    """Opens a shard's producers, and prepares each for its first transaction.

    Args:
        topic_facts: returns the facts of the topics that exist.

    Attributes:
        scope: the shard whose transactions it recovers.
        scanner: reads its partitions.
        guard: knows every end offset that the producer relies on.
        writer: writes the producer's transactions once `recover` has succeeded.
        late: filters those transactions.
    """

    def __init__(
        self,
        publisher: Publisher,
        cursors: CursorStore,
        tails: PartitionTails,
        topic_facts: Callable[[Iterable[str]], Mapping[str, TopicFacts]],
        scope: ShardScope,
        runtime: Runtime,
    ) -> None:
        self._publisher = publisher
        self._cursors = cursors
        self._topic_facts = topic_facts
        self._runtime = runtime
        self.scope = scope
        self.scanner = PartitionScanner(tails)
        self._open = OpenTransactions(tails, self.scanner, scope, runtime)
        self.guard = StaleReadGuard(tails, self._open.may_begin_own)
        self.writer = TransactionWriter(publisher, tails, self.guard)
        self.late = LateRecordFilter(tails, self.scanner, self.writer, scope, runtime)
        self._checked_topics: Sequence[TopicIdentity] = ()
        self._opened_bytes = 0
        # What one attempt has learned for the next:
        self._batch_bytes: int | None = None
        self._aborted_from: dict[PartitionId, int] = {}
        self._confirmed_absent: set[tuple[PartitionId, ManifestEntry]] = set()

    def open(self, batch_bytes: int) -> Failed | None:
        """Create a producer, which fences all earlier ones."""
        self.guard.clear()
        self._opened_bytes = min(batch_bytes, self._batch_bytes or batch_bytes)
        return self._publisher.open(self._opened_bytes)

    def recover(self, *, skip_unidentified: bool = False) -> RecoveredState | Failed:
        """Make all committed records visible, and return the committed state.

        After a failure, or an `UnavailableError`, start again with a new producer.

        Args:
            skip_unidentified: leave records invisible that cannot be identified; for a command
                that goes on to publish whatever the topics lack.

        Raises:
            OperatorError: committed records cannot be identified. Nothing was aborted.
            SetupError: a topic would reject them. Nothing was aborted.
        """
        # Steps 1 and 2: read.
        tail, unsettled = self._read_tail()
        visible = self._visible_cursor(tail, unsettled)
        unsettled |= self._settle_topics(visible, tail)
        finder = LostRecordFinder(self.scanner, self.scope, self._aborted_from)
        last = _last_committed(tail, finder)
        lost = {} if last is None else finder.lost(last)
        lost_cursor = [last.record] if last is not None and last is not tail.last else []

        # Step 3: check that the lost records can be written.
        if not skip_unidentified:
            self._require_identified(finder.unidentified, unsettled, tail)
        names = {topic for topic, _ in (*lost, *finder.absent)}
        facts = self._topic_facts(sorted(names)) if names else {}
        lost = fitted(lost, facts, self._runtime.wall_ms())
        absent = self._unexplained(finder.absent, facts)
        if failure := self._limit_batches(lost, facts):
            return failure

        # Step 4: abort.
        committed = {**lost, self.scope.cursor_partition: lost_cursor}
        if failure := self._end_open_transactions(unsettled, absent, committed):
            return failure

        # Step 5: write.
        self.writer.transaction = self._first_transaction(tail, last)
        if last is None:
            return RecoveredState(visible)
        self._report_absent(absent, last)
        witness = tail.later_witness(last.transaction)
        if (lost or lost_cursor) and (failure := self._restore(last, lost, witness)):
            return failure
        self._aborted_from.clear()
        self._confirmed_absent.clear()
        cursor = last.cursor if lost_cursor else visible
        # `visible` and `last` come from two reads, and an outdated broker may have answered either.
        resumed = last.transaction if cursor == last.cursor else None
        return RecoveredState(cursor, witness, resumed)

    def confirming_records(self) -> list[OutboundRecord]:
        """Return a no-op record for the parked topic if its last read is still unconfirmed.

        A stale read of it would otherwise go unnoticed: most transactions do not write there.
        """
        tp = self.scope.parked_partition
        record = OutboundRecord(*tp, request_key(STAND_IN_PREFIX), None, SEND_TIME, [])
        return [record] if self.guard.is_unconfirmed(tp) else []

    def confirm_cursor(self) -> Failed | None:
        """Check an unconfirmed cursor with an aborted record, which closes the producer.

        With a stale cursor, an intact database looks restored and intact topics look foreign.
        """
        tp = self.scope.cursor_partition
        if not self.guard.is_unconfirmed(tp):
            return None
        failure = self._publisher.abort_with([self._abort_only(tp)], self.guard.check)
        self.guard.clear()
        if failure is None or failure.verdict is Verdict.STOP:
            return None
        fenced = failure.verdict is Verdict.FENCED
        return failure if fenced else Failed(Verdict.NEW_PRODUCER, failure.error)

    def confirm(self) -> Failed | None:
        """Ensure that the shard's first cursor is visible before any record is published.

        Records without a cursor would look like a lost cursor.
        """
        return self._end_open_transactions(self._settle([self.scope.cursor_partition]))

    def ensure_no_open_transaction(self, topics: Sequence[TopicIdentity]) -> Failed | None:
        """Ensure that no transaction of the shard is open in the topics that are written to next.

        One that hangs in a topic which no cursor names was not committed.
        """
        if topics == self._checked_topics:
            return None
        added = [topic for topic in topics if topic not in self._checked_topics]
        if failure := self._end_open_transactions(self._settle(self.scope.shard.partitions(added))):
            return failure
        self._checked_topics = topics
        return None

    def _read_tail(self) -> tuple[CursorTail, Unsettled]:
        """Forget the last producer's reads and writes, and read the end of the cursor partition."""
        self.guard.clear()
        self.scanner.ends.clear()
        self.writer.tracker = ManifestTracker()
        unsettled = self._settle([self.scope.cursor_partition, self.scope.parked_partition])
        tail = read_cursor_tail(self.scanner, self.scope.cursor_partition)
        self._open.producers = {written.transaction.producer for written in tail.written}
        return tail, unsettled

    def _visible_cursor(self, tail: CursorTail, unsettled: Unsettled) -> Cursor | None:
        if self.scope.cursor_partition in unsettled.hanging:  # a read to its end would block
            return tail.visible
        visible = self._cursors.latest()
        self.guard.note(self._cursors.read_ends, state=True)
        return visible

    def _first_transaction(self, tail: CursorTail, last: WrittenCursor | None) -> TransactionId:
        """Skip the producers of aborted cursors too, because they may have written records."""
        unused = [written.transaction.successor for written in tail.written]
        if last is None:
            unused.append(TransactionId(self._runtime.wall_ms() * _NUMBERS_PER_MS, 0))
        return max(unused)

    def _settle_topics(self, visible: Cursor | None, tail: CursorTail) -> Unsettled:
        """Settle the partitions in which the producers of the last cursors may have written."""
        shard, heads = self.scope.shard, self.scope.heads
        # The heads are read to their end even before a cursor names their topic.
        topics = {heads.name: heads} if heads else {}
        partitions = shard.partitions(topics.values())
        for cursor in (visible, *(written.cursor for written in tail.invisible)):
            if cursor is not None and cursor.in_use:  # resharding changes the number of shards
                topics |= {topic.name: topic for topic in cursor.topics}
                partitions += Shard(shard.number, cursor.shards).partitions(cursor.topics)
        for written in tail.written:
            partitions += written.manifest or ()
        self._checked_topics = tuple(topics.values())
        return self._settle(tp for tp in dict.fromkeys(partitions) if tp not in self.scanner.ends)

    def _settle(self, partitions: Iterable[PartitionId]) -> Unsettled:
        """Read the partitions' offsets, on which the producer relies from now on."""
        wanted, known = list(partitions), self.scanner.ends
        unsettled = self._open.settle(wanted)
        ends = {tp: known[tp].end for tp in wanted if tp in known}
        self.guard.note(ends, state=False)
        self.writer.tracker.note_ends(ends)
        return unsettled

    def _require_identified(
        self, unidentified: Mapping[PartitionId, str], unsettled: Unsettled, tail: CursorTail
    ) -> None:
        reasons = dict(unidentified)
        for tp, offset in unsettled.hanging.items():
            if tp in unsettled.truncated:
                reasons[tp] = f"the transaction at offset {offset} has lost its first records"
            elif tail.visible and not tail.written and not self.scope.is_compacted(tp[0]):
                reasons[tp] = f"no cursor shows the outcome of the transaction at offset {offset}"
        for (topic, partition), reason in reasons.items():
            hint = "run `bridge cursors reanchor`, which publishes what the tag topics lack"
            if (start := unsettled.hanging.get((topic, partition))) is not None:
                hint = (
                    f"run `kafka-transactions.sh abort --topic {topic} --partition {partition} "
                    f"--start-offset {start}`, start the relay, and if it stops again, {hint}"
                )
            raise OperatorError(
                f"Kafka has omitted a transaction marker in {topic}[{partition}], and the records "
                f"to write again cannot be identified: {reason}",
                hint,
                code="recovery-refused",
            )

    def _unexplained(
        self, absent: Manifest, facts: Mapping[str, TopicFacts]
    ) -> dict[PartitionId, ManifestEntry]:
        """Return the absent entries that neither retention nor a deleted topic accounts for."""
        ids, found = {topic.name: topic.topic_id for topic in self._checked_topics}, {}
        for (name, number), entry in absent.items():
            topic = facts.get(name)
            if topic is None or ids.get(name, topic.topic_id) != topic.topic_id:
                continue
            if (end := self.scanner.ends.get((name, number))) is None:
                raise outage(f"a broker does not know {name}[{number}] yet")
            if entry.offset >= end.begin:
                found[name, number] = entry
        return found

    def _limit_batches(self, lost: LostRecords, facts: Mapping[str, TopicFacts]) -> Failed | None:
        """Fail if the producer's batches are too large for a topic; the next one's are smaller."""
        for name in {topic for topic, _ in lost}:
            if (limit := facts[name].max_message_bytes) < self._opened_bytes:
                self._batch_bytes = min(limit, self._batch_bytes or limit)
        if (self._batch_bytes or self._opened_bytes) >= self._opened_bytes:
            return None
        return _next_producer(
            "records that lack their transaction marker need batches of at most "
            f"{self._batch_bytes} bytes",
            "nothing is lost; the shard's next producer writes them again",
        )

    def _end_open_transactions(
        self,
        unsettled: Unsettled,
        absent: Manifest | None = None,
        copies: LostRecords | None = None,
    ) -> Failed | None:
        """Abort the hanging transactions, and fail unless the partitions are ready for writing.

        Args:
            absent: an outdated broker may not show their records. An aborted record reveals the
                partition's true end.
            copies: the committed records. Compaction removes aborted records at any time, except
                from the newest segment, so in a compacted topic they are aborted with a copy there.
        """
        unconfirmed = set((absent or {}).items()) - self._confirmed_absent
        records = []
        for tp in sorted({*unsettled.hanging, *(tp for tp, _ in unconfirmed)}):
            kept = (copies or {}).get(tp, []) if self.scope.is_compacted(tp[0]) else []
            records += [r._replace(timestamp_ms=SEND_TIME) for r in kept] or [self._abort_only(tp)]
        if records:
            self._aborted_from = unsettled.hanging | self._aborted_from
            check = partial(self.guard.check, thorough=True) if unconfirmed else None
            if failure := self._publisher.abort_with(records, check):
                return failure
            self._confirmed_absent |= unconfirmed
        return _why_not_ready(unsettled, [tp for tp, _ in unconfirmed])

    def _abort_only(self, tp: PartitionId) -> OutboundRecord:
        headers = [transaction_header(ABORT_ONLY_ID), ("ce_source", self.scope.source)]
        return OutboundRecord(*tp, b"", None, SEND_TIME, headers)

    def _report_absent(self, absent: Manifest, last: WrittenCursor) -> None:
        """Log the committed records that a broker has acknowledged, and does not have."""
        for (topic, partition), entry in absent.items():
            is_committed = (last.manifest or {}).get((topic, partition)) == entry
            if is_committed and not self.scope.is_compacted(topic):
                report_loss(
                    _log.error, LossCause.BROKER,
                    topic=topic, partition=partition, offset=entry.offset,
                    hint="`bridge verify` lists the events; `bridge cursors reanchor` adds them",
                )  # fmt: skip

    def _restore(
        self, last: WrittenCursor, lost: LostRecords, later_witness: str | None
    ) -> Failed | None:
        """Commit the cursor again, with the lost records. It hides the aborted cursors."""
        headers = [] if later_witness is None else [(LATER_WITNESS_HEADER, later_witness)]
        _log.warning("restored", records=sum(map(len, lost.values())), partitions=len(lost))
        writer, manifest = self.writer, last.manifest
        # Only a manifest can tell the next producer which partitions are left.
        left = {} if manifest is None else {tp: manifest[tp] for tp in lost}
        for part in [lost] if manifest is None else in_transactions(lost, self.scope.limits):
            left = {tp: entry for tp, entry in left.items() if tp not in part}
            records = [without_transaction(record) for some in part.values() for record in some]
            if failure := (
                writer.begin() or writer.send(records) or writer.commit(last.cursor, headers, left)
            ):
                return failure
        return None


def _last_committed(tail: CursorTail, finder: LostRecordFinder) -> WrittenCursor | None:
    """Return the last cursor whose transaction was committed.

    If ``read_committed`` consumers see none of a transaction's records, treat it as aborted and
    publish its rows again.
    """
    last = tail.last
    later = [
        written
        for written in tail.invisible
        if last is None or written.transaction > last.transaction
    ]
    later.sort(key=lambda written: written.transaction, reverse=True)
    return next(filter(finder.is_visible, later), last)


def _why_not_ready(unsettled: Unsettled, unconfirmed: Sequence[PartitionId]) -> Failed | None:
    for topic, partition in unsettled.hanging:
        partitions = count_of(len(unsettled.hanging), "partition")
        return _next_producer(
            f"Kafka had left a transaction open in {partitions}, such as {topic}[{partition}]; it "
            "was aborted",
            "nothing is lost: the shard's next producer or start writes its committed records "
            "again. If this repeats, `kafka-transactions.sh --bootstrap-server BROKER "
            f"describe-producers --topic {topic} --partition {partition}` shows what to abort",
        )
    for (topic, partition), offset in unsettled.blocked.items():
        return _next_producer(
            f"Kafka: another producer's open transaction at offset {offset} of "
            f"{topic}[{partition}] hides the outcome of the shard's last transactions",
            "the shard starts when it has ended; `kafka-transactions.sh --bootstrap-server BROKER "
            f"describe-producers --topic {topic} --partition {partition}` shows its producer",
        )
    for topic, partition in unconfirmed:
        return _next_producer(
            f"Kafka: {topic}[{partition}] lacks the records of the shard's last transaction; "
            "an aborted record has confirmed the end of that partition",
            "no action is needed; the shard's next producer continues from the committed cursor",
        )
    return None


def _next_producer(what: str, hint: str) -> Failed:
    return Failed(Verdict.NEW_PRODUCER, UnavailableError(what, hint, code="kafka-open-transaction"))
