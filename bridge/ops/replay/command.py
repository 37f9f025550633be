"""Select a journal's events, and send those that the target topic lacks.

The topic is the only record of progress. It is read after earlier runs have been fenced.
"""

import re
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing
from dataclasses import replace
from functools import lru_cache

from bridge.admin.context import JournalContext
from bridge.admin.progress import ProgressCallback, with_progress
from bridge.clock import wall_clock_ms
from bridge.core.model.rows import EncodedRowKey, JournalRow, UnreadableRow, persistence_id_bytes
from bridge.core.relay.batching import Encoded, EncodedBlock, single_rows
from bridge.core.relay.effects import Failed, Verdict
from bridge.envelope.lazy_records import LazyRecords
from bridge.envelope.records import OutboundRecord, RowEncoder, TopicFacts
from bridge.envelope.transactions import TransactionRecords
from bridge.errors import ConfigError, OperatorError, SetupError
from bridge.journals.ports.verify import RowState, VerifySource
from bridge.kafka.acl.required import replay_transactional_id
from bridge.kafka.factory import topic_names
from bridge.kafka.produce.choice import chosen_publisher
from bridge.kafka.record_formats import schema_ids_of
from bridge.ops.replay.deleted_events import PublishedEvents
from bridge.ops.replay.reinstalled_rows import misplaced_rows
from bridge.ops.replay.report import ReplayCounts
from bridge.ops.replay.selection import EventFilter, RowSelection
from bridge.ops.replay.spool import RowSpool
from bridge.ops.replay.table_rows import TableRows
from bridge.reconcile.topics import read_records
from bridge.reconcile.verdict import IfUnknown
from bridge.reconcile.whole_journal import WholeJournal, shown_key
from bridge.relay.shard_factory import BATCH_BYTES

__all__ = ["Replay"]

_HEADER = ("bridge_replay", "true")
_EXAMPLES = 5


class Replay:
    """One run of the command. Its `counts` are also valid after a failure.

    Args:
        includes_marked: also send the rows that a poller has marked as sent.
        if_unknown: the decision for rows whose order or identity is unknown.
    """

    def __init__(
        self,
        context: JournalContext,
        topic: str,
        wanted: EventFilter,
        *,
        includes_marked: bool = False,
        if_unknown: IfUnknown | None = None,
    ) -> None:
        _require_supported(context, wanted)
        _require_other_topic(context, topic)
        self._context = context
        self._topic = topic
        self._wanted = wanted
        self._includes_marked = includes_marked
        self._if_unknown = if_unknown
        self._selection = RowSelection(wanted)
        self._journal = WholeJournal(context, self._refusal)
        self._ledger = context.ledger()
        self._has_topic = lru_cache(context.names.routes)
        self._doubtful_keys: list[str] = []
        self._is_known_whole = False
        self.counts = ReplayCounts()

    def run(self, progress: ProgressCallback, *, dry_run: bool = False) -> None:
        """Count the events and send them; raises `BridgeError`, and retries nothing."""
        context = self._context
        config = self._context.config
        topic = self._topic
        with RowSpool() as spool, ExitStack() as stack:
            if dry_run:
                self._select(spool, context.topics.facts([topic]).get(topic), progress)
                return
            target = context.topics.ensure([topic])[topic]
            settings = context.brokers.settings
            new = context.brokers.publisher or chosen_publisher(config.kafka.publisher, settings)
            id_ = replay_transactional_id(config.app, context.name, topic)
            publisher = stack.enter_context(closing(new(settings, id_, "", 0, b"")))
            self._check(publisher.open(min(BATCH_BYTES, target.max_message_bytes)))
            self._select(spool, target, progress)
            self._require_decided()
            if schema_ids := schema_ids_of(config, context.name, read_only=True):
                stack.callback(schema_ids.close)
            # The room for the relay's last headers takes the replay's header.
            encoder = context.encoder(schema_ids, late=True, event_times=True)
            for rows in spool.pages(config.relay.page_limits):
                encoded = list(self._encoded(rows, encoder, target))
                progress("sending", self.counts.sent, self.counts.to_send)
                # No record gets a transaction header: all partitions count as begun.
                begun = {(topic, partition) for partition in range(target.partitions)}
                self._check(publisher.publish(TransactionRecords(encoded, ("", None), begun)))
                self.counts.sent += len(rows)

    def _select(
        self, spool: RowSpool, target: TopicFacts | None, progress: ProgressCallback
    ) -> None:
        context = self._context
        published, done = PublishedEvents(context, self._wanted), 0
        for rows in self._pages(spool, progress):
            spool.add(rows, self._selects)
            done += len(rows)
            progress(f"reading {context.name}", done, 0)
        self.counts.selected, unread = spool.finish()
        self.counts.unreadable += unread
        self.counts.unmatched_keys = self._selection.unmatched_keys()
        self.counts.unmatched_tags = self._selection.unmatched_tags()
        self._count_deleted(spool, published, progress)
        self._restore_order(spool)
        spans = context.whole_topics([self._topic])
        settings = context.brokers.settings
        records = read_records(settings, spans, progress=progress, source=context.source)
        sent = ((r.key or b"", r.sequence_nr) for r in records if r.sequence_nr is not None)
        is_compacted = target is not None and "compact" in target.cleanup_policy
        self.counts.already_sent = spool.drop(sent, with_earlier=is_compacted)
        if key := spool.overtaken():
            why = f"the topic lacks event {shown_key(key)}, but has a later one of that key"
            raise self._refusal(why, "replay to a new topic, so that the key's order is kept")

    def _count_deleted(
        self, spool: RowSpool, published: PublishedEvents, progress: ProgressCallback
    ) -> None:
        if not self._is_known_whole:
            self.counts.deleted = spool.count_without_row(published.keys(progress))
        deletes_rows = self.counts.deleted > 0 or self._context.journal.delete_after_ms is not None
        self.counts.may_lack_more = deletes_rows and published.may_lack_events

    def _restore_order(self, spool: RowSpool) -> None:
        for key, number, is_certain in list(misplaced_rows(self._context, spool)):
            if is_certain or self._if_unknown == "publish":
                spool.renumber(key, number)
                continue
            spool.renumber(key, None)
            self.counts.selected -= 1
            self.counts.unknown_order += 1
            name = key[0].decode(errors="replace")
            if len(self._doubtful_keys) < _EXAMPLES and name not in self._doubtful_keys:
                self._doubtful_keys.append(name)

    def _require_decided(self) -> None:
        unknown = self.counts.unknown_order + self.counts.unknown_id
        if unknown and self._if_unknown is None:
            raise self._refusal(
                f"the order or identity of {unknown} rows is unknown; their keys include "
                f"{self._doubtful_keys}",
                "add `--if-unknown publish`, which sends them in the backfill's order and may so "
                "reorder a key's events, or `--if-unknown skip`, which leaves them out",
            )

    def _pages(self, spool: RowSpool, progress: ProgressCallback) -> Iterator[Sequence[JournalRow]]:
        context, keys = self._context, self._wanted.keys
        if context.journal.is_outbox_from_log:
            yield from self._table_pages(spool, progress)
            return
        if keys or not self._journal.scan_is_complete():
            spool.limit_to(with_progress(self._keys(), progress, f"listing {context.name}", 0))
        if context.journal.effective_layout.sent or self.counts.unreadable:
            yield from self._table_pages(spool, progress)
        yield from (rows for rows, _ in self._journal.pages(spool.unread(), scan=not keys))

    def _table_pages(
        self, spool: RowSpool, progress: ProgressCallback
    ) -> Iterator[Sequence[JournalRow]]:
        """Yield the rows that only the table has, and count those that are left out."""
        self._journal.cursor(0)  # refuses a journal without one
        sends_unknown, counts = self._if_unknown == "publish", self.counts
        with TableRows(
            self._context,
            self._selection,
            includes_marked=self._includes_marked,
            sends_unknown=sends_unknown,
        ) as table:
            has_unmarked = self._context.journal.is_outbox_from_log or counts.unreadable
            table.load(self._topic, progress, with_unmarked=bool(has_unmarked))
            counts.unreadable = max(0, counts.unreadable - table.rewritten)
            for rows in table.pages():
                spool.expect(rows)
                yield rows
            counts.marked_sent = table.count("marked_sent")
            counts.repeated = table.count_repeated()
            if not sends_unknown:
                counts.unknown_order = table.count("unknown_order")
                counts.unknown_id = table.count("unknown_id")
                self._doubtful_keys = table.doubtful_keys(_EXAMPLES)
                spool.leave_out(table.keys_of_unknown_ids())

    def _keys(self) -> Iterator[EncodedRowKey]:
        wanted = list(map(persistence_id_bytes, self._wanted.keys))
        journal = self._context.journal
        has_order = journal.capabilities.has_commit_order
        with closing(self._journal.open_source(0)[1]) as source:
            for row in source.rows_of(wanted) if wanted else source.rows():
                if row.state in (RowState.NOT_COPIED, RowState.UNIDENTIFIED):
                    self.counts.unreadable += 1
                elif has_order or row.state != RowState.PENDING:  # it may follow a hole
                    yield row.persistence_id, row.sequence_nr
            # This spares a replay of a few entities the reading of all topics.
            if wanted and journal.effective_layout.sequence_nr:
                self._is_known_whole = not _has_deleted_events(source, wanted)

    def _selects(self, row: JournalRow) -> bool:
        ledger = self._ledger
        if not self._selection.matches(row):
            return False
        may_have_any_tag = type(row) is UnreadableRow and not row.tags_known
        if not (may_have_any_tag or self._has_topic(row.tags)):
            self.counts.without_topic += 1
            return False
        if ledger.discarded and row[:2] in ledger.discarded:
            self.counts.discarded += 1
            return False
        for entity in ledger.entities_of(row.persistence_id) if ledger.entities else ():
            if row.sequence_nr >= entity.first and entity.aggregate_type in (None, *row.tags):
                self.counts.parked += 1
                return False
        if type(row) is UnreadableRow:
            key = shown_key((persistence_id_bytes(row.persistence_id), row.sequence_nr))
            raise self._refusal(f"event {key} cannot be sent: {row.reason}", "correct its row")
        return True

    def _encoded(
        self, rows: Sequence[JournalRow], encoder: RowEncoder, target: TopicFacts
    ) -> Iterator[Encoded[OutboundRecord]]:
        """Encode for the events' own topics, but with the target's partitions and limits."""
        topics = dict.fromkeys(encoder.topics_of(rows), target)
        preferred = set(map(self._context.names.of_tag, self._wanted.tags))
        for encoded in encoder.encode_page(rows, topics, wall_clock_ms()):
            if isinstance(encoded, EncodedBlock) and isinstance(encoded.records, LazyRecords):
                records = encoded.records.redirected(target.name, _HEADER)
                yield replace(encoded, records=records, targets=records.targets)
                continue
            for row in single_rows([encoded]):
                if row.problem:
                    raise self._refusal(row.problem, "change the topic's limit or correct the row")
                record = next((r for r in row.records if r.topic in preferred), row.records[0])
                if "compact" in target.cleanup_policy:  # JSON's null deletes only in such topics
                    record = next((r for r in row.records if r.value is None), record)
                record = record._replace(topic=target.name, headers=[*record.headers, _HEADER])
                yield row._replace(records=(record,), partitions=(record[:2],))

    def _check(self, failure: Failed | None) -> None:
        if failure is not None and failure.verdict is Verdict.FENCED:
            why = "another replay to it has started, or a transaction has timed out"
            raise self._refusal(why, "unless another replay is running, run this command again")
        if failure is not None:
            raise failure.error

    def _refusal(self, why: str, hint: str) -> OperatorError:
        what = f"journal {self._context.name} cannot be replayed to topic {self._topic}: {why}"
        return OperatorError(what, hint, code="command-refused")


def _has_deleted_events(source: VerifySource, entities: Sequence[bytes]) -> bool:
    """Return whether an event store may have deleted some events of these entities."""
    first = dict.fromkeys(entities, 2**63)
    for row in source.rows_of(entities):
        first[row.persistence_id] = min(row.sequence_nr, first.get(row.persistence_id, 2**63))
    return max(first.values()) > 1


def _require_supported(context: JournalContext, wanted: EventFilter) -> None:
    journal = context.journal
    if journal.message_prefix:
        raise SetupError(
            f"journal {context.name} cannot be replayed: no table holds its logical messages",
            "read its topics from their beginning",
            code="unsupported",
        )
    lacks_times = journal.capabilities.has_commit_order and not journal.effective_layout.timestamp
    if lacks_times and wanted.limits_times:
        raise ConfigError(f"journal {context.name} has no time column", "omit --since and --until")


def _require_other_topic(context: JournalContext, topic: str) -> None:
    """Refuse a name that relays or `verify` would take for one of a journal's topics."""
    config = context.config
    hint = f"choose another name, such as {context.config.app}--replay-1"
    if topic in (".", "..") or not re.fullmatch(r"(?!__)[A-Za-z0-9._-]{1,249}", topic):
        raise ConfigError(f"--to {topic!r} is not a valid topic name", hint)
    if topic.startswith(f"{config.app}--"):  # no tag gets such a name
        is_own = topic.endswith(("--cursors", "--parked", "--dlq", "--heads"))
    else:
        is_own = any(topic_names(config, name).may_be_tag_topic(topic) for name in config.journals)
    if is_own or any(
        topic == used.name for stored in context.cursors() for used in stored.cursor.topics
    ):
        raise ConfigError(f"--to {topic}: the relays publish to this topic, or could", hint)
