"""Select a journal's events, and send those that the target topic lacks.

The topic is the only record of progress. It is read after earlier runs have been fenced.
"""

import re
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass, replace
from functools import lru_cache

from bridge.core.model.rows import EncodedRowKey, JournalRow, UnreadableRow, persistence_id_bytes
from bridge.core.relay.batching import Encoded, EncodedBlock, single_rows
from bridge.core.relay.effects import Failed, Verdict
from bridge.envelope.lazy_records import LazyRecords
from bridge.envelope.records import OutboundRecord, RowEncoder, TopicFacts
from bridge.envelope.transactions import TransactionRecords
from bridge.errors import ConfigError, OperatorError, SetupError
from bridge.journals.ports.verify import RowState
from bridge.kafka.acl.required import replay_transactional_id
from bridge.kafka.factory import topic_names
from bridge.kafka.produce.choice import chosen_publisher
from bridge.kafka.record_formats import schema_ids_of
from bridge.ops.audit.progress import ProgressCallback, with_progress
from bridge.ops.audit.topics import read_records
from bridge.ops.audit.whole_journal import WholeJournal, shown_key
from bridge.ops.context import JournalContext
from bridge.ops.replay.logged_rows import LoggedRows
from bridge.ops.replay.spool import RowSpool
from bridge.relay.shard_factory import BATCH_BYTES

__all__ = ["EventFilter", "Replay"]

_HEADER = ("bridge_replay", "true")


@dataclass(frozen=True, slots=True)
class EventFilter:
    """The conditions that an event must meet. No keys, or no tags, means any."""

    since_ms: int | None = None
    until_ms: int | None = None
    keys: Sequence[str] = ()
    tags: Sequence[str] = ()

    @property
    def times_ms(self) -> range:
        """The event times that match."""
        first = -(2**63) if self.since_ms is None else self.since_ms
        return range(first, 2**63 if self.until_ms is None else self.until_ms)


@dataclass(slots=True)
class ReplayCounts:
    """Numbers of events, as `docs/reference/json-output.md` defines them."""

    selected: int = 0
    already_sent: int = 0
    sent: int = 0
    parked: int = 0
    unavailable: int = 0

    @property
    def to_send(self) -> int:
        """The selected events that the topic lacked."""
        return self.selected - self.already_sent


class Replay:
    """One run of the command. Its `counts` are also valid after a failure."""

    def __init__(self, context: JournalContext, topic: str, selection: EventFilter) -> None:
        _require_supported(context, selection)
        _require_other_topic(context, topic)
        self._context = context
        self._topic = topic
        self._selection = selection
        self._journal = WholeJournal(context, self._refusal)
        self._times_ms = selection.times_ms
        self._ledger = context.ledger()
        self._wants_tags = lru_cache(self._has_wanted_tag)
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
        done = 0
        for rows in self._pages(spool, progress):
            spool.add(rows, self._selects)
            done += len(rows)
            progress(f"reading {context.name}", done, 0)
        self.counts.selected, unread = spool.finish()
        self.counts.unavailable += unread
        spans = context.whole_topics([self._topic])
        settings = context.brokers.settings
        records = read_records(settings, spans, progress=progress, source=context.source)
        sent = ((r.key or b"", r.sequence_nr) for r in records if r.sequence_nr is not None)
        is_compacted = target is not None and "compact" in target.cleanup_policy
        self.counts.already_sent = spool.drop(sent, with_earlier=is_compacted)
        if key := spool.overtaken():
            why = f"the topic lacks event {shown_key(key)}, but has a later one of that key"
            raise self._refusal(why, "replay to a new topic, so that the key's order is kept")

    def _pages(self, spool: RowSpool, progress: ProgressCallback) -> Iterator[Sequence[JournalRow]]:
        context = self._context
        keys = set(self._selection.keys)
        if context.journal.capabilities.numbers_events:
            self._journal.cursor(0)  # refuses a journal without one
            with LoggedRows(context) as table:
                table.load(self._topic, keys, progress)
                yield from table.pages()
                self.counts.unavailable += table.unordered
            return
        if keys or not self._journal.scan_is_complete():
            spool.limit_to(with_progress(self._keys(), progress, f"listing {context.name}", 0))
        yield from (rows for rows, _ in self._journal.pages(spool.unread(), scan=not keys))

    def _keys(self) -> Iterator[EncodedRowKey]:
        wanted = list(map(persistence_id_bytes, self._selection.keys))
        has_order = self._context.journal.capabilities.has_commit_order
        with closing(self._journal.open_source(0)[1]) as source:
            for row in source.rows_of(wanted) if wanted else source.rows():
                if row.state in (RowState.NOT_COPIED, RowState.UNIDENTIFIED):
                    self.counts.unavailable += 1
                elif has_order or row.state != RowState.PENDING:  # it may follow a hole
                    yield row.persistence_id, row.sequence_nr

    def _has_wanted_tag(self, tags: tuple[str, ...]) -> bool:
        wanted = self._selection.tags
        return self._context.names.routes(tags) and (not wanted or any(t in tags for t in wanted))

    def _selects(self, row: JournalRow) -> bool:
        ledger = self._ledger
        may_have_any_tag = type(row) is UnreadableRow and not row.tags_known
        is_wanted = may_have_any_tag or self._wants_tags(row.tags)
        if not is_wanted or row.timestamp_ms not in self._times_ms:
            return False
        if ledger.discarded and row[:2] in ledger.discarded:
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
        preferred = set(map(self._context.names.of_tag, self._selection.tags))
        for one in encoder.encode_page(rows, topics, time.time_ns() // 1_000_000):
            if isinstance(one, EncodedBlock) and isinstance(one.records, LazyRecords):
                records = one.records.redirected(target.name, _HEADER)
                yield replace(one, records=records, targets=records.targets)
                continue
            for row in single_rows([one]):
                if row.problem:
                    raise self._refusal(row.problem, "change the topic's limit or correct the row")
                record = next((r for r in row.records if r.topic in preferred), row.records[0])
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


def _require_supported(context: JournalContext, selection: EventFilter) -> None:
    journal = context.journal
    if journal.message_prefix:
        raise SetupError(
            f"journal {context.name} cannot be replayed: no table holds its logical messages",
            "read its topics from their beginning",
            code="unsupported",
        )
    lacks_times = journal.capabilities.has_commit_order and not journal.effective_layout.timestamp
    if lacks_times and (selection.since_ms is not None or selection.until_ms is not None):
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
        is_own = any(topic_names(config, one).may_be_tag_topic(topic) for one in config.journals)
    if is_own or any(topic == used.name for one in context.cursors() for used in one.cursor.topics):
        raise ConfigError(f"--to {topic}: the relays publish to this topic, or could", hint)
