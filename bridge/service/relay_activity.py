"""The counters and histograms of a relay process, and each shard's latest commit."""

import collections
from collections.abc import Iterable
from dataclasses import dataclass

from prometheus_client import CollectorRegistry, Counter, Histogram

from bridge.clock import wall_clock_ms
from bridge.core.clean_up import CleanUpReport
from bridge.core.model.cursor import Cursor
from bridge.core.model.positions import GapsPosition, Position, WatermarkPosition
from bridge.core.model.rows import JournalRow
from bridge.core.relay.batching import Encoded, EncodedBlock
from bridge.core.relay.effects import Failed, Verdict
from bridge.errors import BridgeError
from bridge.records.headers import LATE_HEADER
from bridge.records.outbound import OutboundRecord
from bridge.relay.shard.observer import CommitReport, ShardObserver
from bridge.service.metrics import LATENCY_BUCKETS, TRANSACTION_BUCKETS

__all__ = ["LastCommit", "RelayActivity"]


@dataclass(frozen=True, slots=True)
class LastCommit:
    """A shard as of the latest commit of this process.

    Attributes:
        late_records: published by this process so far.
    """

    cursor: Cursor
    parked_entities: int
    late_records: int


class RelayActivity(ShardObserver):
    """Updates the metrics once per transaction, for all relay instances of the process.

    Attributes:
        commits: by shard.
        last_error: the latest failure of any shard, with its time in ms since 1970.
        clean_up: as of its latest step in this process.
    """

    def __init__(self, journal: str, shards: int, registry: CollectorRegistry) -> None:
        self._journal = journal
        self.commits: dict[int, LastCommit] = {}
        self.last_error: tuple[BridgeError, int] | None = None
        self.clean_up: CleanUpReport | None = None

        def counter(name: str, description: str, *labels: str) -> Counter:
            names = ("journal", "shard", *labels)
            return Counter(f"bridge_{name}", description, names, registry=registry)

        def histogram(name: str, description: str, buckets: tuple[float, ...]) -> Histogram:
            names = ("journal", "shard")
            return Histogram(
                f"bridge_{name}", description, names, registry=registry, buckets=buckets
            )

        self._records = counter("records_published", "Records in committed transactions.", "topic")
        self._transactions = counter("transactions", "Kafka transactions.", "outcome")
        self._gaps = counter("gaps", "Missing ids or sequence numbers.", "outcome")
        self._late = counter("late_records", "Records published with the header bridge_late.")
        self._duplicates = counter("duplicates_dropped", "Rows dropped as duplicates.")
        self._fenced = counter("fenced", "Times that the producer was fenced.")
        self._dead_letters = counter("dead_letters", "Events parked.")
        self._missing = counter("backfill_rows_missing", "Rows gone before the backfill read them.")
        self._switchovers = counter("database_switchovers", "Proven switch-overs passed.")
        self._deleted = counter("clean_up_deleted_rows", "Rows that the clean-up has deleted.")
        self._latency = histogram(
            "end_to_end_latency_seconds",
            "From the event time of a transaction's first row to its commit.",
            LATENCY_BUCKETS,
        )
        self._duration = histogram(
            "transaction_commit_seconds", "From begin to commit.", TRANSACTION_BUCKETS
        )
        # increase() misses the first step of a counter that does not begin at 0.
        for shard in range(shards):
            for metric in (self._late, self._duplicates, self._fenced, self._dead_letters):
                metric.labels(journal, shard)
            self._switchovers.labels(journal, shard)
            self._missing.labels(journal, shard)
            for outcome in ("committed", "failed"):
                self._transactions.labels(journal, shard, outcome)
            for outcome in ("filled", "expired"):
                self._gaps.labels(journal, shard, outcome)

    def committed(self, commit: CommitReport) -> None:
        shard = commit.after.shard
        labels = (self._journal, shard)
        rows = [step.row for step in commit.steps if step.row is not None]
        for topic, count in _records_by_topic(rows).items():
            self._records.labels(*labels, topic).inc(count)
        late = _late_records(rows) if commit.may_be_late else 0
        filled, expired = _closed_gaps(commit.before.position, commit.after.position)
        for metric, more, count in (
            (self._transactions, ("committed",), 1),
            (self._gaps, ("filled",), filled),
            (self._gaps, ("expired",), expired),
            (self._late, (), late),
            (self._duplicates, (), commit.duplicates),
            (self._dead_letters, (), commit.dead_letters),
        ):
            if count:
                metric.labels(*labels, *more).inc(count)
        self._duration.labels(*labels).observe(commit.duration_ms / 1000)
        if rows and (first := _first_source(rows[0])) is not None:
            latency_ms = commit.after.committed_at_ms - first.timestamp_ms
            self._latency.labels(*labels).observe(max(0, latency_ms) / 1000)
        before = self.commits.get(shard)
        self.commits[shard] = LastCommit(
            commit.after,
            len(commit.parked),
            late + (before.late_records if before else 0),
        )

    def failed(self, shard: int, failure: Failed, *, in_transaction: bool) -> None:
        self.last_error = (failure.error.detached(), wall_clock_ms())
        if in_transaction:
            self._transactions.labels(self._journal, shard, "failed").inc()
        if failure.verdict is Verdict.FENCED:
            self._fenced.labels(self._journal, shard).inc()

    def rows_missing(self, shard: int, count: int) -> None:
        self._missing.labels(self._journal, shard).inc(count)

    def cleaned(self, report: CleanUpReport, deleted: int) -> None:
        self.clean_up = report
        self._deleted.labels(self._journal, 0).inc(deleted)

    def switched_over(self, shard: int) -> None:
        self._switchovers.labels(self._journal, shard).inc()


def _records_by_topic(rows: Iterable[Encoded[OutboundRecord]]) -> collections.Counter[str]:
    found = collections.Counter[str]()
    for row in rows:
        for (topic, _), count in collections.Counter(row.partitions).items():
            found[topic] += count
    return found


def _late_records(rows: Iterable[Encoded[OutboundRecord]]) -> int:
    singles = (row for row in rows if not isinstance(row, EncodedBlock))  # a block is never late
    return sum(LATE_HEADER in record.headers for row in singles for record in row.records)


def _first_source(row: Encoded[OutboundRecord]) -> JournalRow | None:
    return row.rows[0] if isinstance(row, EncodedBlock) else row.source


def _closed_gaps(before: Position, after: Position) -> tuple[int, int]:
    """Return how many missing ids or sequence numbers appeared, and how many expired."""
    match before, after:
        case GapsPosition(), GapsPosition() if before.missing:
            closed = before.missing - after.missing
            expired = (closed & after.retired).size
            return closed.size - expired, expired
        case WatermarkPosition(), WatermarkPosition():
            return 0, max(0, after.tally.given_up - before.tally.given_up)
        case _:
            return 0, 0
