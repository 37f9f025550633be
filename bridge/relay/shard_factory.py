"""Builds the drivers of a journal's shards from the configuration."""

import math
from contextlib import closing
from dataclasses import dataclass, replace
from functools import partial

from bridge.config import Config, Journal
from bridge.core.model.cursor import Resharding, TopicIdentity
from bridge.core.model.positions import Position
from bridge.core.model.sharding import Shard
from bridge.core.relay.batching import BatchLimits
from bridge.core.relay.machine import RelayMachine, RelaySettings
from bridge.journals.ports.journal import JournalReader
from bridge.journals.registry import open_health, open_installer, open_journal, open_outbox_table
from bridge.kafka.admin.topic_requirements import RiskLog
from bridge.kafka.admin.topics import (
    cursor_topic_name,
    dead_letter_topic_name,
    heads_topic_name,
    parked_topic_name,
)
from bridge.kafka.client.brokers import Brokers
from bridge.kafka.consume.membership import GroupMembership
from bridge.kafka.factory import (
    cursor_store,
    parked_store,
    published_heads,
    read_parked,
    routing_of,
    topic_names,
)
from bridge.kafka.produce.choice import chosen_publisher
from bridge.kafka.produce.open_transactions import KafkaTails
from bridge.kafka.produce.transactional import TransactionalPublisher
from bridge.kafka.record_formats import formatter_of, schema_ids_of
from bridge.kafka.schema_registry.schema_ids import MAX_WAITING_EVENTS
from bridge.kafka.state.cursors import KafkaSiblings
from bridge.kafka.state.event_copies import KafkaEventCopies
from bridge.kafka.state.heads import KafkaHeads
from bridge.records.dead_letters import ParkingRecords
from bridge.records.encoder import RowEncoder
from bridge.records.outbound import OutboundRecord
from bridge.records.published_heads import HeadRecords
from bridge.records.topic_facts import TopicFacts
from bridge.relay.clean_up_proof import FilterRecorder, can_be_cleaned, held_entities
from bridge.relay.outages import OutageClassifier
from bridge.relay.position_text import backfills_by_id
from bridge.relay.process.instance import Gate
from bridge.relay.process.standby import ShardClients, Standby
from bridge.relay.shard.bounded_journal import BoundedJournal
from bridge.relay.shard.driver import RelayDriver
from bridge.relay.shard.hanging_transactions import HangingTransactionDetector
from bridge.relay.shard.internal_topics import ensure_heads_topic, ensure_internal_topics
from bridge.relay.shard.observer import ShardObserver
from bridge.relay.shard.ports import RowFilter, StateReaders
from bridge.relay.shard.prefetching_journal import PrefetchingJournal
from bridge.relay.shard.publisher import HeadsOutput, ShardPublisher, TransactionLimits
from bridge.relay.shard.queue_writer import EarlierLog, QueueWriter
from bridge.relay.shard.queueing_reader import QueueingReader
from bridge.relay.shard.reader import ShardOutput, ShardReader
from bridge.relay.shard.runtime import Inbox, Runtime
from bridge.relay.shard.topic_catalog import TopicCatalog
from bridge.relay.shard.transactions.recovery import TransactionRecovery
from bridge.relay.shard.transactions.scope import ShardScope
from bridge.relay.shard.transactions.written_cursors import later_witness_of
from bridge.relay.start_check import FirstStartProof, StartCheckedJournal
from bridge.relay.take_over import TakeOver

__all__ = [
    "BATCH_BYTES",
    "KafkaShardFactory",
    "RelayRole",
    "ReshardingStep",
    "publisher_of",
    "scope_of",
]

BATCH_BYTES = 1_048_588
"""Kafka's default ``max.message.bytes``; smaller limits of topics are learned as they are used."""

_PROBE_WAIT_MS = 1_000.0

_MYSQL_FIRST_PAUSE_MS = 8.0
"""MySQL parses each poll again, so quick ones would cost it more than the reads that find rows."""

_LOG_COMMIT_MS = 10_000.0
"""How often an idle reader commits its position if a log gets purged, or a clean-up waits."""


@dataclass(frozen=True, slots=True)
class ReshardingStep:
    """The task of a relay that runs as one step of resharding or re-anchoring, and then stops.

    Attributes:
        until: the position to stop at; None for the end of the journal.
        row_filter: drops records that the topics already have.
        marks_late: an event that is out of order is marked, whatever ``on_inversion`` says.
    """

    change: Resharding
    until: Position | None = None
    row_filter: RowFilter | None = None
    marks_late: bool = False


@dataclass(frozen=True, slots=True)
class RelayRole:
    """How a process takes part in publishing a journal.

    Attributes:
        owner: this process's name in cursors.
        shards: the journal's shard count.
        membership: None for a relay without a group.
        step: None for an ordinary relay.
        proof: must pass before the first cursor.
    """

    owner: str
    shards: int
    until_caught_up: bool
    membership: GroupMembership | None = None
    gate: Gate | None = None
    step: ReshardingStep | None = None
    proof: FirstStartProof | None = None


def publisher_of(
    config: Config, journal: str, shard: int, brokers: Brokers
) -> TransactionalPublisher:
    """Return a shard's publisher, unconnected; its `open` fences all earlier ones."""
    name = f"{config.app}--{journal}--{shard}"
    topic = cursor_topic_name(config.app, journal)
    new = brokers.publisher or chosen_publisher(config.kafka.publisher, brokers.settings)
    return new(brokers.settings, name, topic, shard, name.encode())


def scope_of(config: Config, journal: str, shard: Shard) -> ShardScope:
    """Return what the recovery of a shard needs from the configuration."""
    return ShardScope(
        shard,
        config.source_of(journal),
        cursor_topic_name(config.app, journal),
        parked_topic_name(config.app, journal),
        dead_letter_topic_name(config.app, journal),
        heads_topic_name(config.app, journal),
        _batch_limits(config),
        compacted=config.topics.compacted,
    )


class KafkaShardFactory:
    """Implements :class:`bridge.relay.process.instance.ShardFactory`."""

    def __init__(
        self,
        config: Config,
        journal: str,
        brokers: Brokers,
        role: RelayRole,
        runtime: Runtime,
        observer: ShardObserver | None = None,
    ) -> None:
        self._config = config
        self._journal = journal
        self._brokers = brokers
        self._role = role
        self._shards = role.shards
        self._step = role.step
        self._runtime = runtime
        self._observer = observer
        self._cursor_topic = cursor_topic_name(config.app, journal)
        self._parked_topic = parked_topic_name(config.app, journal)
        copies = config.journals[journal].is_outbox_from_log
        self._copies_topic = dead_letter_topic_name(config.app, journal) if copies else None
        self._risks = RiskLog(brokers.topics.broker_count, self._copies_topic)
        self._internal: tuple[TopicFacts, TopicFacts] | None = None
        self._heads: HeadRecords | None = None
        self._readers: dict[int, PrefetchingJournal] = {}
        self._drivers: dict[int, RelayDriver] = {}
        self._standbys: dict[int, Standby] = {}
        self._probed: Inbox[tuple[Exception] | tuple[()]] = runtime.inbox()

    def prepare(self) -> None:
        """Check the database connection, and create missing internal topics."""
        self._require_format()
        if self._role.membership is not None:
            self._require_journal()
        self._internal = ensure_internal_topics(
            self._brokers.topics, self._config, self._journal, self._shards
        )
        for topic in self._internal:  # a shard's first topic check sees the others
            self._risks.note(topic)
        if not self._config.journals[self._journal].capabilities.has_commit_order:
            partitions = self._config.topics.partitions
            self._heads = HeadRecords(
                ensure_heads_topic(
                    self._brokers.topics,
                    self._config.app,
                    self._journal,
                    partitions,
                    self._shards,
                )
            )

    def interrupt(self) -> None:
        self._probed.put(())

    def _require_format(self) -> None:
        """A standby must not seem ready without the schemas or the extra that it would need."""
        if schema_ids := schema_ids_of(self._config, self._journal):
            with closing(schema_ids):
                formatter_of(self._config, self._journal, "", schema_ids)

    def _require_journal(self) -> None:
        """A relay that cannot reach the database must not take shards from others that can.

        The probe has its own thread: a silent database must not delay `interrupt`.
        """
        self._runtime.spawn("bridge-probe", self._probe_journal)
        while (errors := self._probed.get(_PROBE_WAIT_MS)) is None:
            pass
        if errors:
            raise errors[0]

    def _probe_journal(self) -> None:
        try:
            with closing(open_health(self._config, self._journal)) as health:
                health.ping()
        except Exception as error:  # noqa: BLE001 - raised by `_require_journal`
            self._probed.put((error,))
        else:
            self._probed.put(())

    def warm(self, shard: int) -> None:
        if shard not in self._standbys:
            clients = self._clients(shard)
            self._standbys[shard] = Standby(shard, clients, self._batch_bytes(), self._runtime)

    def close(self) -> None:
        while self._standbys:
            self._standbys.popitem()[1].close()

    def has_backlog(self) -> bool:
        """Return whether a shard of this process has yet to start, or to reach the end."""
        readers = self._readers.copy().values()
        return not readers or any(reader.has_backlog for reader in readers)

    def request_commits(self) -> None:
        """Make each shard of this process commit its cursor soon, even if it is idle."""
        for driver in self._drivers.copy().values():
            if not driver.released:
                driver.request_commit()

    def driver(self, shard: int) -> RelayDriver:
        config, journal, runtime = self._config, self._journal, self._runtime
        output, settings = self._output(shard), self._settings(shard)
        machine: RelayMachine[OutboundRecord] = RelayMachine(
            settings, output.parking, self._batch_bytes(), runtime.clock_ms()
        )
        clients, owned = self._clients(shard), Shard(shard, self._shards)
        limits = config.relay.page_limits
        rows = open_journal(config, journal, limits, shard, heads=clients.heads, only=owned)
        if shard == 0 and self._step is None:
            check_topics = partial(output.catalog.check, (), fresh=True)
            rows = StartCheckedJournal(rows, config, journal, check_topics, self._role.proof)
        if can_be_cleaned(config.journals[journal]):
            rows = FilterRecorder(rows, config, journal, shard)
        queue = None
        if config.journals[journal].has_clean_up_queue:
            queue = self._queue_writer() if shard == 0 else None
            rows = QueueingReader(rows, open_outbox_table(config, journal), queue, runtime)
        reader = ShardReader(
            self._wrapped(rows, shard),
            output,
            self._state_readers(shard),
            owned,
            HangingTransactionDetector(KafkaTails(self._brokers.settings), owned, runtime),
            runtime,
            self._step.row_filter if self._step else None,
        )
        publisher = self._publisher(owned, clients, output.heads)
        outages = OutageClassifier(
            config.journals[journal].connection_url,
            settings.start_limit_ms if self._role.until_caught_up else math.inf,
        )
        by_id = backfills_by_id(self._config.journals[self._journal])
        driver = RelayDriver(
            machine,
            reader,
            publisher,
            runtime,
            shard,
            self._observer,
            outages,
            backfills_by_id=by_id,
            on_commit=queue.note_commit if queue else None,
        )
        self._drivers[shard] = driver
        return driver

    @property
    def _source(self) -> str:
        return self._config.source_of(self._journal)

    def _output(self, shard: int) -> ShardOutput:
        config, journal = self._config, self._journal
        names = topic_names(config, journal)
        source = self._source
        copies = self._copies_topic is not None
        parking = ParkingRecords(source, *self._internal_topics(), shard, copies=copies)
        schema_ids = schema_ids_of(config, journal, self._may_park())
        encoder = RowEncoder(
            names,
            source,
            late=True,
            limits=config.relay.page_limits.event,
            stored_in=_stored_in(config.journals[journal]),
            event_times=config.records_of(journal).event_times,
            formatter=formatter_of(config, journal, source, schema_ids),
            needs_topic=_is_outbox_table(config.journals[journal]),
        )
        heads = None if self._heads is None else self._heads.identity
        takes_over = config.journals[journal].replaces_poller and self._step is None
        catalog = TopicCatalog(
            self._brokers.topics,
            names,
            f"{config.app}--",
            config.topics.max_topics,
            self._shards,
            compacted=[self._cursor_topic, self._parked_topic, *([heads.name] if heads else [])],
            seen=self._risks.note,
            take_over=TakeOver(config, journal, self._brokers) if takes_over else None,
        )
        routing = routing_of(config, journal)
        return ShardOutput(encoder, catalog, parking, BATCH_BYTES, heads, routing, schema_ids)

    def _publisher(
        self,
        shard: Shard,
        clients: ShardClients,
        heads_topic: TopicIdentity | None,
    ) -> ShardPublisher:
        number, group, runtime = shard.number, self._role.membership, self._runtime
        publisher, cursors = clients.publisher, clients.cursors
        tails = KafkaTails(self._brokers.settings)
        scope = replace(scope_of(self._config, self._journal, shard), heads=heads_topic)
        heads = None
        if self._heads is not None and clients.heads is not None:
            heads = HeadsOutput(self._heads, clients.heads.take_recalled_ends)
        facts = self._brokers.topics.facts
        recovery = TransactionRecovery(publisher, cursors, tails, facts, scope, runtime)
        return ShardPublisher(
            publisher,
            recovery,
            cursors,
            self._state_readers(number),
            None if group is None else _GroupOwnership(group, number, self._role.gate),
            TransactionLimits(self._config.relay.transaction_max_ms),
            runtime,
            heads,
        )

    def _state_readers(self, shard: int) -> StateReaders:
        settings, copies = self._brokers.settings, None
        if self._copies_topic is not None:
            copies = KafkaEventCopies(settings, self._brokers.topics, self._copies_topic)
        return StateReaders(
            KafkaSiblings(settings, self._cursor_topic, shard, self._shards),
            parked_store(self._config, self._journal, shard, settings),
            copies,
            partial(later_witness_of, KafkaTails(settings), self._cursor_topic),
        )

    def _queue_writer(self) -> QueueWriter:
        config, journal, brokers = self._config, self._journal, self._brokers
        limits = config.relay.page_limits
        log = EarlierLog(
            lambda position: open_installer(config, journal).log_gap(position),
            partial(open_journal, config, journal, limits, writes_checkpoint=False),
            lambda: held_entities(read_parked(config, journal, brokers.topics, brokers.settings)),
        )
        return QueueWriter(open_outbox_table(config, journal), log, self._runtime)

    def _wrapped(self, journal: JournalReader, shard: int) -> JournalReader:
        if self._step is not None and self._step.until is not None:
            return BoundedJournal(journal, self._step.until)
        if self._heads:  # a watermark reader schedules its own scans and pauses
            return journal
        reader = self._readers[shard] = PrefetchingJournal(journal, self._runtime)
        return reader

    def _may_park(self) -> int:
        """Return how many events may be parked to wait for the registry; the others block.

        A relay that is about to stop would not release them. A log reader may be unable to,
        because outbox rows are often deleted at once.
        """
        reads_log = self._config.journals[self._journal].capabilities.reads_log
        ends = self._role.until_caught_up or self._step is not None
        return (
            0 if reads_log or ends or self._config.relay.on_poison == "stop" else MAX_WAITING_EVENTS
        )

    def _published(self, shard: int) -> KafkaHeads | None:
        """Return the shard's published heads; None for orderings that do not use them."""
        if self._heads is None:
            return None
        topics, settings = self._brokers.topics, self._brokers.settings
        return published_heads(
            self._config, self._journal, topics, shard, self._shards, settings, cached=True
        )

    def _clients(self, shard: int) -> ShardClients:
        """Return the standby's clients if they are ready, else new ones."""
        standby = self._standbys.pop(shard, None)
        if standby is not None and (ready := standby.take_over()):
            return ready
        return ShardClients(
            publisher_of(self._config, self._journal, shard, self._brokers),
            cursor_store(self._config, self._journal, shard, self._brokers.settings),
            self._published(shard),
        )

    def _batch_bytes(self) -> int:
        return min(BATCH_BYTES, *(topic.max_message_bytes for topic in self._internal_topics()))

    def _internal_topics(self) -> tuple[TopicFacts, TopicFacts]:
        if self._internal is None:
            raise RuntimeError("the shards were not prepared")
        return self._internal

    def _settings(self, shard: int) -> RelaySettings:
        relay = self._config.relay
        by_type = _has_aggregate_types(self._config.journals[self._journal])
        names = topic_names(self._config, self._journal)
        settings = RelaySettings(
            app=self._config.app,
            journal=self._journal,
            owner=self._role.owner,
            limits=_batch_limits(self._config),
            poll_interval_ms=relay.poll_interval_ms,
            on_inversion=self._config.journals[self._journal].on_inversion,
            on_poison=relay.on_poison,
            until_caught_up=self._role.until_caught_up,
            shard=shard,
            shards=self._shards,
            parks_separately=names.has_own_topic if by_type else None,
            resharding=None if self._step is None else self._step.change,
            routing=routing_of(self._config, self._journal),
            # A resharding or a re-anchoring reads rows again.
            writers_reuse_numbers=self._step is None
            and _reads_own_numbers_once(self._config.journals[self._journal]),
        )
        if self._step is not None and self._step.marks_late:
            settings = replace(settings, on_inversion="late")
        # Commit the position after filtered rows at once, as an idle relay eventually would.
        if self._step is not None and self._step.row_filter is not None:
            return replace(settings, idle_commit_ms=0)
        journal = self._config.journals[self._journal]
        if journal.database == "mysql" and not journal.capabilities.reads_log:
            settings = replace(settings, first_pause_ms=_MYSQL_FIRST_PAUSE_MS)
        if journal.capabilities.reads_log or journal.cleans_up:
            return replace(settings, idle_commit_ms=_LOG_COMMIT_MS)
        return settings


def _batch_limits(config: Config) -> BatchLimits:
    relay = config.relay
    return BatchLimits(
        relay.batch_max_records, relay.batch_max_bytes, relay.transaction_max_partitions
    )


def _reads_own_numbers_once(journal: Journal) -> bool:
    """The scans of a store without a commit order overlap."""
    return (
        journal.capabilities.has_commit_order and journal.effective_layout.sequence_nr is not None
    )


def _has_aggregate_types(journal: Journal) -> bool:
    """Return whether rows with the same id and different tags belong to different aggregates."""
    return journal.layout == "debezium-outbox" and not journal.effective_layout.is_event_store


def _is_outbox_table(journal: Journal) -> bool:
    """Return whether each row is meant to be sent; an event store also has untagged events."""
    is_emptied = journal.replaces_poller or journal.cleans_up
    is_unnumbered = journal.effective_layout.sequence_nr is None
    return journal.layout == "debezium-outbox" or is_unnumbered or is_emptied


def _stored_in(journal: Journal) -> str | None:
    """Name the copy to correct, where a release does not read the application's own row."""
    if journal.is_outbox_from_log:
        return "its copy in the dead-letter topic"
    if journal.install != "outbox":
        return None
    return "its copy in table bridge_outbox, or from the journal if it has no copy"


@dataclass(frozen=True, slots=True)
class _GroupOwnership:
    """Implements `Ownership` by querying the relay group, and then the pauses.

    In this order: a pause that the query misses was written after this relay became a member, so
    its writer waits until the relay has left.
    """

    membership: GroupMembership
    shard: int
    gate: Gate | None

    def is_held(self) -> bool:
        held = self.membership.holds(self.shard)
        if held and self.gate is not None:
            self.gate.require_unpaused()
        return held
