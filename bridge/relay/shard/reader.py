"""Performs the state machine's reader effects: reads the shard's rows and encodes them."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import repeat

from bridge.core.model.columns import Rows
from bridge.core.model.cursor import Cursor, Routing, TopicIdentity
from bridge.core.model.parking import REGISTRY_UNAVAILABLE, ReleaseRequest
from bridge.core.model.partitioners import java_hash
from bridge.core.model.rows import JournalRow, persistence_id_bytes
from bridge.core.model.sharding import Shard
from bridge.core.relay.batching import Encoded, single_rows
from bridge.core.relay.effects import (
    Attached,
    AttachJournal,
    CheckTopics,
    Failed,
    Outcome,
    PageRead,
    ParkedRead,
    ReaderEffect,
    ReadPage,
    ReadParked,
    RenewWitness,
    TopicsMatch,
    TopicsPending,
    Verdict,
    WitnessRenewed,
)
from bridge.errors import BridgeError, OperatorError, UnavailableError
from bridge.journals.ports.journal import JournalReader, LivePage
from bridge.journals.shared.restores.last_events import require_last_events
from bridge.kafka.schema_registry.schema_ids import SchemaIds
from bridge.records.dead_letters import ParkingRecords
from bridge.records.encoder import RowEncoder
from bridge.records.outbound import OutboundRecord
from bridge.records.parked_codec import ParkedLedger
from bridge.records.partitioning import partitions_of
from bridge.records.routing import require_same_routing
from bridge.records.topic_facts import TopicFacts
from bridge.relay.shard.hanging_transactions import HangingTransactionDetector
from bridge.relay.shard.idle_reads import IdleReads
from bridge.relay.shard.parked_copies import copied_page, with_originals, within_shard
from bridge.relay.shard.ports import RowFilter, StateReaders, failed
from bridge.relay.shard.runtime import Runtime
from bridge.relay.shard.topic_catalog import TopicCatalog
from bridge.relay.shard.topic_watch import TopicObservation, TopicWatch

__all__ = ["ShardOutput", "ShardReader"]


@dataclass(frozen=True, slots=True)
class ShardOutput:
    """How a shard's rows become records, and which topics they go to.

    Attributes:
        batch_bytes: the largest batch, unless a topic accepts only smaller ones.
        heads: the heads topic, for orderings that use one.
        routing: the configured routing, to compare with the cursor's; None skips the check.
        schema_ids: the cache that the encoder uses, for format ``avro``.
    """

    encoder: RowEncoder
    catalog: TopicCatalog
    parking: ParkingRecords
    batch_bytes: int
    heads: TopicIdentity | None = None
    routing: Routing | None = None
    schema_ids: SchemaIds | None = None

    def check_topics(
        self,
        stored: Sequence[TopicIdentity],
        found: Mapping[str, TopicFacts] | None = None,
        *,
        fresh: bool,
    ) -> None:
        """Check a cursor's topics as `TopicCatalog.check` does, and adopt their current limits."""
        self.parking.update_topics(self.catalog.check(stored, found, fresh=fresh))

    def encode(
        self, found: Sequence[JournalRow], now_ms: int, row_filter: RowFilter | None = None
    ) -> tuple[Sequence[Encoded[OutboundRecord]], list[TopicIdentity], int]:
        """Return the encoded rows, their topics, and the largest batch that all topics accept.

        The topics include those of the rows that the filter drops, so that the cursor lists them.
        """
        found = Rows.of(found)
        lists = self.encoder.topic_lists(found)
        topics = self.catalog.usable_together(lists)
        names = {name for names in lists for name in names}
        limits = [f.max_message_bytes for n in names if not isinstance(f := topics[n], str)]
        due = row_filter.unsettled(found) if row_filter else found
        encoded = self.encoder.encode_page(due, topics, now_ms)
        rows = row_filter.filter_rows(encoded) if row_filter else encoded
        smallest = min([self.batch_bytes, self.parking.batch_bytes, *limits])
        heads = [] if self.heads is None else [self.heads]
        return rows, [*self.catalog.identities(names), *heads], smallest


class _SiblingRejectedError(UnavailableError):
    """Ends a new shard's run, and leaves it to the other shard to call for an operator.

    An outdated broker may have shown an old cursor, which only that cursor's shard can rule out.
    """


class ShardReader:
    """Reads and encodes rows; not thread-safe.

    Args:
        row_filter: drops records that the topics already have; only used when re-anchoring.
    """

    def __init__(
        self,
        journal: JournalReader,
        output: ShardOutput,
        state: StateReaders,
        shard: Shard,
        hanging: HangingTransactionDetector,
        runtime: Runtime,
        row_filter: RowFilter | None = None,
    ) -> None:
        self._journal = journal
        self._pages = IdleReads(journal, runtime.clock_ms)
        self._output = output
        self._schema_ids = output.schema_ids
        self._parked = state.parked
        self._siblings = state.siblings
        self._later_witness_of = state.later_witness_of
        self._copies = state.copies
        self._shard = shard
        self._hanging = hanging
        self._watch = TopicWatch(self._observe, runtime)
        self._wall_ms = runtime.wall_ms
        self._row_filter = row_filter
        self._remap: Callable[[Sequence[JournalRow]], Sequence[JournalRow]] | None = None

    @property
    def registry_outage(self) -> BridgeError | None:
        """The schema registry's error, while events wait for it; any thread may read it."""
        return self._schema_ids.outage if self._schema_ids else None

    def perform(self, effect: ReaderEffect) -> Outcome[OutboundRecord]:
        """Perform one effect."""
        try:
            match effect:
                case AttachJournal():
                    attached = self._attach(effect)
                    self._remap = attached.remap
                    return attached
                case CheckTopics():
                    return self._check_topics(effect)
                case ReadPage():
                    return self._read(effect)
                case ReadParked():
                    return self._read_parked(effect)
                case RenewWitness():
                    return WitnessRenewed(self._journal.renew_witness(effect.committed))
        except _SiblingRejectedError as e:
            return Failed(Verdict.STOP, e)
        except BridgeError as e:
            return failed(e)

    def wake(self) -> None:
        """End a read's wait for rows; any thread may call it."""
        self._pages.wake()

    def interrupt(self) -> None:
        """Make the running effect fail soon."""
        self._journal.interrupt()

    def close(self) -> None:
        """Close the connections."""
        self._pages.close()
        self._journal.close()
        if self._schema_ids:
            self._schema_ids.close()

    def _attach(self, effect: AttachJournal) -> Attached:
        self._watch.take()  # it may be reading the parked entities
        self._output.catalog.forget()
        self._pages.forget()
        if (cursor := effect.cursor) is None:
            self._require_siblings_accept(effect.sibling)
            return self._journal.attach(None)
        if self._output.routing is not None:
            require_same_routing(cursor, self._output.routing)
        try:
            attached = self._journal.attach(cursor)
        except BridgeError as e:
            if e.code != "database-changed" or effect.later_witness is None:
                raise
            cursor = replace(
                cursor, identity=replace(cursor.identity, witness=effect.later_witness)
            )
            attached = self._journal.attach(cursor)
        require_last_events(self._journal, cursor, attached, self._parked.follow)
        if attached.identity.timeline == cursor.identity.timeline:
            return attached
        # Two standbys that are promoted separately can get the same timeline, but not this witness.
        return replace(attached, identity=self._journal.renew_witness(attached.identity))

    def _require_siblings_accept(self, sibling: Cursor | None) -> None:
        """Refuse to start on a restored database that the other shards' cursors reject."""
        sibling = self._siblings.any() or sibling  # a deposed leader may hide it now
        while sibling is not None:
            try:
                self._journal.attach(sibling)
                return
            except OperatorError as e:
                if self._accepts_later_witness(sibling):
                    return
                # Its relay may have renewed its witness twice since its cursor was read.
                before, sibling = sibling, self._siblings.any()
                if sibling is None or sibling.identity == before.identity:
                    what = f"the cursor of shard {before.shard} is outdated, or else {e.what}"
                    hint = "if this lasts, restart the relay of that shard, and follow its hint"
                    raise _SiblingRejectedError(what, hint, code="kafka-unavailable") from e

    def _accepts_later_witness(self, sibling: Cursor) -> bool:
        """A later cursor that lacked its marker may have replaced the sibling's witness."""
        if (witness := self._later_witness_of(sibling)) is None:
            return False
        try:
            self._journal.attach(
                replace(sibling, identity=replace(sibling.identity, witness=witness))
            )
        except OperatorError:
            return False
        return True

    def _check_topics(self, effect: CheckTopics) -> TopicsMatch | TopicsPending | Failed:
        if effect.may_defer:
            self._watch.start(effect)
            return TopicsPending()
        seen = self._watch.take()
        if seen is not None and seen.check.generation != effect.generation:
            seen = None
        try:
            stored, facts = (seen.check.stored, seen.facts) if seen else (effect.stored, None)
            self._output.check_topics(stored, facts, fresh=effect.fresh)
        except OperatorError:  # perhaps caused by records of a shard that has just started
            if not self._is_overtaken(effect):
                raise
        else:
            if not self._is_overtaken(effect):
                open_ = seen.hanging if seen else self._hanging.found(self._written_to(effect))
                if open_ is not None:
                    return Failed(Verdict.NEW_PRODUCER, open_)
                ledger = seen.ledger if seen else self._parked.follow()
                return TopicsMatch(self._requests(effect, ledger))
        begun = UnavailableError("another shard of the journal has just started")
        return Failed(Verdict.NEW_PRODUCER, begun)

    def _observe(self, effect: CheckTopics) -> TopicObservation:
        facts, ledger = self._output.catalog.describe(effect.stored), self._parked.follow()
        return TopicObservation(
            effect, facts, self._hanging.found(self._written_to(effect)), ledger
        )

    def _written_to(self, effect: CheckTopics) -> tuple[TopicIdentity, ...]:
        """Return the cursor's topics and the parked topic, which every producer writes to once."""
        return tuple(dict.fromkeys((*effect.stored, self._output.parking.state_topic)))

    def _requests(self, effect: CheckTopics, ledger: ParkedLedger) -> tuple[ReleaseRequest, ...]:
        requests = tuple(ledger.requests.values())
        if self._schema_ids:
            self._schema_ids.refresh()
        if self.registry_outage is None:
            requests += tuple(_own_requests(ledger, self._wall_ms()))
        if requests:  # the operator may have raised a topic's limit since the check
            self._output.check_topics(effect.stored, fresh=False)
        return requests

    def _is_overtaken(self, effect: CheckTopics) -> bool:
        """Return whether another shard has started meanwhile, so this one must adopt its origin.

        Otherwise, with `start: now`, it would skip the rows committed between the two starts.
        """
        return effect.fresh and self._siblings.any() is not None

    def _read(self, effect: ReadPage) -> PageRead[OutboundRecord]:
        page = self._pages.read(effect)
        read_at_ms = self._wall_ms()
        found = self._own(Rows.of(page.rows))
        rows, topics, batch_bytes = self._output.encode(found, read_at_ms, self._row_filter)
        kept = len(rows) if self._row_filter else len(found)  # a filter returns no blocks
        if isinstance(page, LivePage) and page.originals is not None:
            rows = with_originals(rows, effect.parked, page.originals)
        return PageRead(
            rows, page.window, page.end, page.drained, topics, batch_bytes, read_at_ms,
            passed=page.skipped + len(page.repeated) + len(page.rows) - kept, late=page.late,
            stalled=page.stalled, rests=page.rests, checkpoint=page.checkpoint,
            pending=page.pending, blocked=page.blocked, log=page.log, missing=page.missing,
            repeated=[key for key in page.repeated if self._shard.owns(key.persistence_id)],
            can_wait=self._pages.can_wait, heads=page.heads,
        )  # fmt: skip

    def _own(self, rows: Rows) -> Rows:
        """Return the rows that `Shard.owns`, without a hash in Python for each."""
        if self._shard.count == 1:
            return rows
        keys = map(persistence_id_bytes, rows.persistence_ids)
        shards = partitions_of(java_hash, keys, repeat(self._shard.count))
        return rows.where([shard == self._shard.number for shard in shards])

    def _read_parked(self, effect: ReadParked) -> ParkedRead[OutboundRecord]:
        entity = effect.entity
        found: Sequence[JournalRow] = ()
        more, problem = False, None
        try:
            if self._copies is not None:
                found, more = copied_page(self._copies, effect)
                if self._remap is not None:
                    found = [within_shard(row, self._shard) for row in self._remap(found)]
            else:
                found, more = self._journal.read_entity(
                    entity.persistence_id, entity.first, entity.last
                )
        except OperatorError as e:  # the entity stays parked, and the others continue
            problem = e.what
        rows, topics, batch_bytes = self._output.encode(found, self._wall_ms())
        return ParkedRead(single_rows(rows), more, problem, topics, batch_bytes)


def _own_requests(ledger: ParkedLedger, now_ms: int) -> Iterator[ReleaseRequest]:
    """Yield a request for each entity that was parked only because the registry was down."""
    for key, entity in ledger.entities.items():
        if entity.reason_code == REGISTRY_UNAVAILABLE and key not in ledger.requests:
            pid, kind = entity.persistence_id, entity.aggregate_type
            yield ReleaseRequest(pid, f"{now_ms}/{key}", None, "relay", "", now_ms, kind)
