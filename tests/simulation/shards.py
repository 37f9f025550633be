"""Builds shard drivers on the simulated servers; see `bridge.relay.shard_factory`."""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import partial

from bridge.core.model.sharding import Shard
from bridge.core.relay.batching import BatchLimits
from bridge.core.relay.machine import RelayMachine, RelaySettings
from bridge.core.watermark.planner import WatermarkSettings
from bridge.journals.gaps.journal import GapsJournal
from bridge.journals.ports.journal import JournalReader, PageLimits
from bridge.journals.watermark.journal import WatermarkJournal
from bridge.records.dead_letters import ParkingRecords
from bridge.records.encoder import RowEncoder
from bridge.records.outbound import OutboundRecord
from bridge.records.published_heads import HeadRecords
from bridge.records.topic_facts import TopicFacts
from bridge.records.topic_names import TopicNames
from bridge.relay.shard.driver import RelayDriver
from bridge.relay.shard.hanging_transactions import HangingTransactionDetector
from bridge.relay.shard.ports import StateReaders
from bridge.relay.shard.publisher import HeadsOutput, ShardPublisher, TransactionLimits
from bridge.relay.shard.queue_writer import EarlierLog, QueueWriter
from bridge.relay.shard.queueing_reader import QueueingReader
from bridge.relay.shard.reader import ShardOutput, ShardReader
from bridge.relay.shard.topic_catalog import TopicCatalog
from bridge.relay.shard.transactions.recovery import TransactionRecovery
from bridge.relay.shard.transactions.scope import ShardScope
from bridge.relay.shard.transactions.written_cursors import later_witness_of
from tests.doubles.journals.snapshot import MemoryJournal
from tests.doubles.journals.wal import MemoryBinlogJournal, MemoryWalJournal
from tests.doubles.kafka.adapters import (
    MemoryCursorStore,
    MemoryHeads,
    MemoryParkedStore,
    MemoryPublisher,
    MemorySiblings,
    MemoryTopics,
)
from tests.doubles.kafka.open_transactions import MemoryTails
from tests.simulation.clean_up import SimOutboxTable
from tests.simulation.cluster import CURSORS, HEADS, PARKED, SimDatabase
from tests.simulation.generic_link import GenericLink
from tests.simulation.membership import SimMembership
from tests.simulation.network import BrokerLink, GapsLink, JournalLink, NetworkModel, StoreLink
from tests.simulation.numbering import MemoryEventCopies, WithoutNumbers
from tests.simulation.plan import BY_HEADS, UNNUMBERED
from tests.simulation.scheduler import SimRuntime

__all__ = ["BY_LOG", "LETTERS", "SimShards"]

LETTERS = "shop--orders--dlq"
_BATCH_BYTES = 1_048_588
_LIMITS = BatchLimits(6, 100_000, 4)
_LEFT_OPEN_MS = 1_000.0
BY_LOG = {"wal": MemoryWalJournal, "binlog": MemoryBinlogJournal}
_SCANS = WatermarkSettings(
    delay_ms=50,
    backtrack_window_ms=2_000,
    backtrack_period_ms=300,
    reconcile_period_ms=2_000,
    hole_timeout_ms=1_500,
    sweep_share=0.5,
)


@dataclass(frozen=True, slots=True)
class SimShards:
    """See :class:`bridge.relay.process.instance.ShardFactory`.

    Attributes:
        facts: of the internal topics.
        partitions: of topics to be created.
        membership: None: no group says who runs what.
        late: events that come out of order are marked.
        tokens: of witnesses.
        ordering: how the journal is read.
        deletes: the writers delete events after snapshots.
        table: None without a clean-up.
    """

    owner: str
    database: SimDatabase
    link: BrokerLink
    network: NetworkModel
    runtime: SimRuntime
    facts: dict[str, TopicFacts]
    partitions: int
    shards: int
    membership: SimMembership | None
    late: bool
    tokens: Iterator[int]
    ordering: str
    compacted: tuple[str, ...] = ()
    deletes: bool = False
    table: SimOutboxTable | None = None

    def interrupt(self) -> None:
        pass

    def prepare(self) -> None:
        MemoryTopics(self.link, self.partitions).facts(self.facts)

    def warm(self, shard: int) -> None:
        """Do nothing: connections cost nothing here."""

    def close(self) -> None:
        pass

    def driver(self, shard: int) -> RelayDriver:
        names = TopicNames(
            app="shop", journal="orders", template="{app}.{tag}", compacted=self.compacted
        )
        letters, copies = self.facts[LETTERS], self.ordering in UNNUMBERED
        parking = ParkingRecords("/shop/orders", letters, self.facts[PARKED], shard, copies=copies)
        machine: RelayMachine[OutboundRecord] = RelayMachine(
            self._settings(shard), parking, _BATCH_BYTES, self.runtime.clock_ms()
        )
        siblings = MemorySiblings(self.link, CURSORS, shard, self.shards)
        parked = MemoryParkedStore(self.link, PARKED, shard)
        topics = MemoryTopics(self.link, self.partitions)
        heads = HeadRecords(self.facts[HEADS]) if self.ordering in BY_HEADS else None
        published = MemoryHeads(self.link, HEADS, self._heads_partitions(shard))
        journal: JournalReader = JournalLink(self._journal(shard, published), self.network)
        queue = None
        if self.table is not None:
            queue = self._queue_writer(self.table, published) if shard == 0 else None
            journal = QueueingReader(journal, self.table, queue, self.runtime)
        reader = ShardReader(
            journal,
            ShardOutput(
                RowEncoder(names, "/shop/orders", late=self.late, block_rows=3),
                TopicCatalog(topics, names, "shop--", 50, self.shards),
                parking,
                _BATCH_BYTES,
                heads=None if heads is None else heads.identity,
            ),
            StateReaders(
                siblings,
                parked,
                MemoryEventCopies(self.link, letters) if copies else None,
                partial(later_witness_of, MemoryTails(self.link), CURSORS),
            ),
            Shard(shard, self.shards),
            HangingTransactionDetector(
                MemoryTails(self.link), Shard(shard, self.shards), self.runtime, _LEFT_OPEN_MS
            ),
            self.runtime,
        )
        name = f"shop--orders--{shard}"
        publisher = MemoryPublisher(self.link, name, CURSORS, shard, name.encode())
        cursors = MemoryCursorStore(self.link, CURSORS, shard)
        shard_publisher = ShardPublisher(
            publisher,
            TransactionRecovery(
                publisher,
                cursors,
                MemoryTails(self.link),
                topics.facts,
                ShardScope(
                    Shard(shard, self.shards),
                    "/shop/orders",
                    *(CURSORS, PARKED, LETTERS, HEADS),
                    _LIMITS,
                    None if heads is None else heads.identity,
                    self.compacted,
                ),
                self.runtime,
            ),
            cursors,
            StateReaders(siblings, parked),
            None if self.membership is None else _Held(self.membership, shard),
            TransactionLimits(max_ms=12.0, chunk_rows=2),
            self.runtime,
            None if heads is None else HeadsOutput(heads, published.take_recalled_ends),
        )
        on_commit = queue.note_commit if queue else None
        return RelayDriver(machine, reader, shard_publisher, self.runtime, on_commit=on_commit)

    def _queue_writer(self, table: SimOutboxTable, heads: MemoryHeads) -> QueueWriter:
        """This log is never purged, and no replica changes its order."""

        def open_reader() -> JournalReader:
            table.oracle.note_reading_again()
            return JournalLink(self._journal(0, heads), self.network)

        return QueueWriter(table, EarlierLog(lambda _: None, open_reader, tuple), self.runtime)

    def _journal(self, shard: int, heads: MemoryHeads) -> JournalReader:
        limits, token = PageLimits(5, 10_000), lambda: f"witness-{next(self.tokens)}"
        if self.ordering in BY_HEADS:
            fed = self.ordering == "change_stream"
            store = StoreLink(
                self.database, self.network, token, shard, fed=fed, deletes=self.deletes
            )
            owned = Shard(shard, self.shards)
            return WatermarkJournal(store, heads, limits, _SCANS, owned, self.runtime.clock_ms)
        if self.ordering == "gaps":
            database = GapsLink(self.database, self.network, token, shard)
            return GapsJournal(database, limits, clock_ms=self.runtime.clock_ms)
        if self.ordering in ("generic", "counter"):
            counted = self.ordering == "counter"
            generic = GenericLink(self.database, self.network, token, shard, counted=counted)
            return GapsJournal(generic, limits, clock_ms=self.runtime.clock_ms)
        kind = BY_LOG.get(UNNUMBERED.get(self.ordering, self.ordering), MemoryJournal)
        journal = kind(
            app="shop",
            name="orders",
            database=self.database,
            shard=shard,
            limits=limits,
            token=token,
        )
        return WithoutNumbers(journal) if self.ordering in UNNUMBERED else journal

    def _heads_partitions(self, shard: int) -> range:
        return range(shard, self.facts[HEADS].partitions, self.shards)

    def _settings(self, shard: int) -> RelaySettings:
        settings = RelaySettings(
            app="shop",
            journal="orders",
            owner=self.owner,
            limits=_LIMITS,
            poll_interval_ms=100,
            poll_growth=2,  # each empty poll takes one of the world's steps
            on_inversion="late" if self.late else "stop",
            start_limit_ms=8_000,
            witness_period_ms=1_000,
            shard=shard,
            shards=self.shards,
        )
        return settings if self.table is None else replace(settings, idle_commit_ms=400)


@dataclass(frozen=True, slots=True)
class _Held:
    membership: SimMembership
    shard: int

    def is_held(self) -> bool:
        return self.membership.holds(self.shard)
