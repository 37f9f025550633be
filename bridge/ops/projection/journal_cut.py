"""Read the events of a journal that precede given offsets of a projection's topics.

Relays and writers may be running or stopped. The selection is exact because of this order:

1. The caller has taken the offsets, and the transactions that were open below them have ended.
2. Each shard's cursor. Every record below the offsets is from an event before it.
3. The keys of the journal's rows. Those after their shard's cursor will come from the topics.
4. The parked and discarded events, which come from the topics or never.
5. The topics from the offsets to their present ends. They hold all other events that were published
   since step 1, and those are left to the workers too.

So no event is both applied by the rebuild and read by a worker, and the dedupe state is not needed
for that. The contents are read after the keys. The relay's reader supplies the commit order, and
what it does not return is read entity by entity: rows of a journal that is read from a log or has
no order, and outbox rows that were purged while it ran.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, closing
from functools import partial

from bridge.admin.context import JournalContext
from bridge.admin.fenced_commit import cursors_in_use
from bridge.admin.progress import ProgressCallback, with_progress
from bridge.core.model.limits import STAND_IN_PREFIX
from bridge.core.model.rows import (
    JournalRow,
    UnreadableRow,
    persistence_id_bytes,
    persistence_id_text,
)
from bridge.core.model.sharding import Shard
from bridge.envelope.parked_codec import ParkedLedger
from bridge.envelope.records import RowEncoder, TopicFacts
from bridge.envelope.topic_names import TopicNames
from bridge.errors import OperatorError
from bridge.journals.ports.verify import RowState
from bridge.kafka.admin.topic_settings import NO_LIMIT_MS
from bridge.kafka.consume.ranges import OffsetRanges
from bridge.kafka.record_formats import schema_ids_of
from bridge.ops.projection.spool import EventSpool, SpooledEvent
from bridge.ops.projection.topics import SubscribedTopics
from bridge.projections.spec import ProjectionSpec
from bridge.reconcile.topics import read_records
from bridge.reconcile.whole_journal import WholeJournal, shown_key

__all__ = ["JournalCut"]

_STAND_IN = STAND_IN_PREFIX.encode()
_ANY_SIZE = 2**31 - 1


class JournalCut:
    """Selects and reads the events of one journal.

    Args:
        cut: its high watermarks are the offsets.
    """

    def __init__(
        self,
        projection: ProjectionSpec,
        context: JournalContext,
        cut: SubscribedTopics,
        progress: ProgressCallback,
    ) -> None:
        self._projection = projection
        self._context = context
        self._progress = progress
        self._journal = WholeJournal(context, self._refusal)
        names = context.names
        self._topic_of = {tag: name for tag in projection.tags if (name := names.of_tag(tag))}
        self._logs = {tp: log for tp, log in cut.logs.items() if tp[0] in self._topic_of.values()}
        self._accepts_loss = projection.start == "earliest-available"

    def read_into(self, spool: EventSpool) -> None:
        """Fill a spool and put it in order; blocks.

        Raises:
            OperatorError: the journal cannot supply all events.
            BridgeError: the database, the brokers or the schema registry cannot be read.
        """
        used = {topic.name for cursor in cursors_in_use(self._context) for topic in cursor.topics}
        if used.isdisjoint(self._topic_of.values()) and not any(
            log.end for log in self._logs.values()
        ):
            return  # it has never published an event with these tags
        if self._context.journal.effective_layout.sequence_nr is None:
            raise self._refusal(
                "it is an outbox table, whose rows have no sequence numbers and may be deleted",
                "rebuild from the topics, without --from-journal",
            )
        for shard in range(self._journal.cursor(0).shards):
            self._add_keys(spool, shard)
        ledger = self._context.ledger()
        spool.withhold(_withheld(ledger))
        if not self._accepts_loss and (first := spool.without_start()):
            raise self._incomplete(f"its first event of an entity is {shown_key(first)}")
        spool.add_later(self._later_records(spool, ledger))
        self._add_events(spool)
        if not self._accepts_loss and (unread := spool.first_unread()):
            raise self._incomplete(f"event {shown_key(unread)} was deleted while it was being read")
        if problem := spool.first_problem():
            raise self._refusal(f"the published {problem}", "correct its row, and run this again")
        spool.put_in_order()

    def _add_keys(self, spool: EventSpool, shard: int) -> None:
        cursor, source = self._journal.open_source(shard)
        owns, tags = Shard(shard, cursor.shards).owns, self._topic_of.keys()
        with closing(source):
            rows = with_progress(source.rows(), self._progress, f"listing {self._context.name}", 0)
            spool.add_keys(
                (
                    row.persistence_id,
                    row.sequence_nr,
                    row.state != RowState.PENDING
                    and not (row.tags_known and tags.isdisjoint(row.tags))
                    and not row.persistence_id.startswith(_STAND_IN),
                )
                for row in rows
                if owns(persistence_id_text(row.persistence_id))
            )

    def _later_records(
        self, spool: EventSpool, ledger: ParkedLedger
    ) -> Iterator[tuple[bytes, int, str, int]]:
        """Yield the records after the cut. Note each earlier one, and check that it has a row."""
        for record in read_records(
            self._context.brokers.settings, self._spans(), progress=self._progress
        ):
            if record.key is None or record.sequence_nr is None:
                continue
            key, log = (record.key, record.sequence_nr), self._logs.get(record[:2])
            if log is None or record.offset >= log.end:
                yield *key, record.topic, record.late
            elif spool.has_row(key):
                spool.add_earlier(key, record.topic, record.partition, record.offset, record.late)
            elif not self._accepts_loss and not ledger.has_lost(
                persistence_id_text(key[0]), key[1]
            ):
                raise self._incomplete(f"it lacks event {shown_key(key)} of topic {record.topic}")

    def _spans(self) -> OffsetRanges:
        found = self._context.topics.identities(self._topic_of.values())
        counts = {name: topic.partitions for name, topic in found.items()}
        return self._context.offset_ranges(counts)

    def _add_events(self, spool: EventSpool) -> None:
        config, name = self._context.config, self._context.name
        with ExitStack() as stack:
            schema_ids = schema_ids_of(config, name, read_only=True)
            if schema_ids is not None:
                stack.callback(schema_ids.close)
            names = partial(
                TopicNames,
                app="",
                journal="",
                template="",
                include=(),
                key_hash=self._context.names.key_hash,
                compacted=self._context.names.compacted,
            )
            encoders = {
                topic: self._context.encoder(schema_ids, names=names(everything=topic))
                for topic in self._topic_of.values()
            }
            done = 0
            for rows, is_ordered in self._journal.pages(spool.unread()):
                spool.add_events(self._encoded(rows, done if is_ordered else None, encoders))
                done += len(rows)
                self._progress(f"reading {name}", done, 0)

    def _encoded(
        self, rows: Sequence[JournalRow], first: int | None, encoders: dict[str, RowEncoder]
    ) -> Iterator[SpooledEvent]:
        """Encode each row as the relay does, for the topic of its first subscribed tag."""
        by_topic: dict[str, list[tuple[SpooledEvent, JournalRow]]] = defaultdict(list)
        for index, row in enumerate(rows):
            key = (persistence_id_bytes(row.persistence_id), row.sequence_nr)
            event = SpooledEvent(
                key, None if first is None else first + index, row.timestamp_ms, None
            )
            if topic := next(filter(None, map(self._topic_of.get, row.tags)), None):
                by_topic[topic].append((event, row))
            elif isinstance(row, UnreadableRow) and not row.tags_known:
                yield event._replace(problem=f"event {shown_key(key)} is unreadable: {row.reason}")
            else:
                yield event
        for topic, some in by_topic.items():
            partitions = max(1, sum(name == topic for name, _ in self._logs))
            facts = TopicFacts(topic, "", partitions, _ANY_SIZE, -1, NO_LIMIT_MS, NO_LIMIT_MS, True)
            encoded = encoders[topic].encode([row for _, row in some], {topic: facts}, 0)
            for (event, _), encoded_row in zip(some, encoded, strict=True):
                yield event._replace(
                    record=next(iter(encoded_row.records), None), problem=encoded_row.problem
                )

    def _incomplete(self, evidence: str) -> OperatorError:
        return self._refusal(
            f"events were deleted: {evidence}",
            "restore them, or accept a read model without them with start='earliest-available'",
        )

    def _refusal(self, why: str, hint: str) -> OperatorError:
        return OperatorError(
            f"projection {self._projection.name} cannot be rebuilt from journal "
            f"{self._context.name}: {why}",
            f"nothing was changed; {hint}",
            code="command-refused",
        )


def _withheld(ledger: ParkedLedger) -> Iterable[tuple[bytes, int, int]]:
    for entity in ledger.entities.values():
        pid = persistence_id_bytes(entity.persistence_id)
        yield from ((pid, first, last) for first, last in entity.waiting)
    yield from ((persistence_id_bytes(pid), number, number) for pid, number in ledger.discarded)
