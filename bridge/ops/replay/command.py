"""Select a journal's events, and send those that the target topic lacks.

The topic is the only record of progress. It is read after earlier runs have been fenced.
"""

import re
from collections.abc import Iterator, Sequence, Set
from contextlib import ExitStack, closing
from dataclasses import replace
from itertools import pairwise
from typing import cast

from bridge.admin.context import JournalContext
from bridge.admin.progress import ProgressCallback
from bridge.clock import wall_clock_ms
from bridge.core.model.rows import JournalRow
from bridge.core.relay.batching import Encoded, EncodedRow
from bridge.core.relay.effects import Failed, Verdict
from bridge.errors import ConfigError, OperatorError, SetupError
from bridge.kafka.acl.required import replay_transactional_id
from bridge.kafka.factory import topic_names
from bridge.kafka.produce.choice import chosen_publisher
from bridge.kafka.record_formats import schema_ids_of
from bridge.ops.replay.report import ReplayCounts
from bridge.reconcile.history import History
from bridge.reconcile.index import Index
from bridge.reconcile.resend import RowSpool
from bridge.reconcile.selection import EventFilter
from bridge.reconcile.verdict import IfUnknown
from bridge.reconcile.whole_journal import shown_key
from bridge.records.encoder import RowEncoder
from bridge.records.outbound import OutboundRecord
from bridge.records.record_block import RecordBlock, RecordsByRow
from bridge.records.topic_facts import TopicFacts
from bridge.records.transactions import TransactionRecords
from bridge.relay.shard_factory import BATCH_BYTES

__all__ = ["Replay"]

_HEADER = ("bridge_replay", "true")
_SENT = "SELECT pid, sequence_nr FROM records WHERE topic = ? AND sequence_nr IS NOT NULL"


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
            self._select(spool, target, progress).require_decided("sends")
            spool.put_in_order()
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
    ) -> History:
        counts = self.counts
        is_compacted = target is not None and "compact" in target.cleanup_policy
        with Index() as index:
            history = History(
                self._context,
                self._wanted,
                spool,
                index,
                counts,
                self._refusal,
                includes_marked=self._includes_marked,
                if_unknown=self._if_unknown,
                target=self._topic,
            )
            history.read(progress)
            history.restore_order()
            counts.unmatched_keys = history.selection.unmatched_keys()
            counts.unmatched_tags = history.selection.unmatched_tags()
            sent = index.select(_SENT, self._topic)
            counts.already_sent = spool.drop(sent, with_earlier=is_compacted)
        if key := spool.overtaken():
            why = f"the topic lacks event {shown_key(key)}, but has a later one of that key"
            raise self._refusal(why, "replay to a new topic, so that the key's order is kept")
        return history

    def _encoded(
        self, rows: Sequence[JournalRow], encoder: RowEncoder, target: TopicFacts
    ) -> Iterator[Encoded[OutboundRecord]]:
        """Encode for the events' own topics, but with the target's partitions and limits."""
        topics = dict.fromkeys(encoder.topics_of(rows), target)
        preferred = set(map(self._context.names.of_tag, self._wanted.tags))
        for encoded in encoder.encode_page(rows, topics, wall_clock_ms()):
            if isinstance(encoded, EncodedRow):
                why = str(encoded.problem)
                raise self._refusal(why, "change the topic's limit or correct the row")
            by_row = cast("RecordsByRow", encoded.records)
            block = _one_for_each_row(by_row, preferred, "compact" in target.cleanup_policy)
            block = block.redirected(target.name, *_HEADER)
            records = RecordsByRow(block, range(len(by_row) + 1))
            yield replace(encoded, records=records, targets=block.targets)

    def _check(self, failure: Failed | None) -> None:
        if failure is not None and failure.verdict is Verdict.FENCED:
            why = "another replay to it has started, or a transaction has timed out"
            raise self._refusal(why, "unless another replay is running, run this command again")
        if failure is not None:
            raise failure.error

    def _refusal(self, why: str, hint: str) -> OperatorError:
        what = f"journal {self._context.name} cannot be replayed to topic {self._topic}: {why}"
        return OperatorError(what, hint, code="command-refused")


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


def _one_for_each_row(
    by_row: RecordsByRow, preferred: Set[str | None], compacts: bool
) -> RecordBlock:
    """Pick each row's record in a preferred topic, or else its first.

    A target that `compacts` gets any tombstone, because JSON's null deletes only in such topics.
    """
    whole = by_row.whole
    if by_row.starts[-1] - by_row.starts[0] == len(by_row):
        return by_row.block

    def rank(at: int) -> tuple[bool, bool]:
        [(topic, _)] = whole.targets[at]
        return compacts and whole.values[at] is None, topic in preferred

    chosen = [max(range(start, end), key=rank) for start, end in pairwise(by_row.starts)]
    return whole.picked(lambda column: [column[at] for at in chosen])
