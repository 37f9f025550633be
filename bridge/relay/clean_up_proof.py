"""Record and collect the facts of `bridge.core.clean_up.DeletionProof`.

Each shard stores its tag filter in `bridge_state` before it reads with it. The results of
`bridge verify --write-receipts` are stored there too.
"""

import json
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from dataclasses import replace

from bridge.config import Config, Journal
from bridge.config.journal import table_problems
from bridge.core.clean_up import NO_TAGS, DeletionProof, FilterHistory, TagFilter
from bridge.core.model.cursor import Cursor
from bridge.core.model.id_ranges import NO_IDS, IdRanges
from bridge.core.model.numbering import last_number
from bridge.core.relay.effects import Attached
from bridge.errors import OperatorError
from bridge.journals.ports.forwarding import ForwardingReader
from bridge.journals.ports.journal import JournalReader
from bridge.journals.ports.outbox_table import FILTERS_KEY, OutboxTable
from bridge.journals.registry import open_outbox_table, renumbering_of
from bridge.kafka.client.brokers import Brokers
from bridge.records.parked_codec import ParkedLedger
from bridge.relay.process.outbox_purger import JournalProgress, published_by_all

__all__ = [
    "FilterRecorder",
    "ProofReader",
    "add_verified",
    "can_be_cleaned",
    "held_entities",
    "revoke_proofs",
]

_VERIFIED_KEY = "verified_numbers"
_ALL_TAGS = TagFilter(include=("*",))

_LOWEST_NUMBER = 10**9
"""A log's numbers are times since 1970, in seconds or microseconds. A lower one proves nothing."""


def can_be_cleaned(journal: Journal) -> bool:
    """Return whether a journal could have ``delete_after_ms``, now or later."""
    is_supported = journal.database in ("postgresql", "mysql")
    return is_supported and not any(table_problems(journal))


def held_entities(ledger: ParkedLedger) -> set[str]:
    """Return the entities that have a parked or a discarded event."""
    parked = {entity.persistence_id for entity in ledger.entities.values()}
    return parked | {persistence_id for persistence_id, _ in ledger.discarded}


class FilterRecorder(ForwardingReader):
    """Wraps a shard's reader, and updates the shard's `FilterHistory` when it attaches."""

    def __init__(self, journal: JournalReader, config: Config, name: str, shard: int) -> None:
        super().__init__(journal)
        self._config = config
        self._name = name
        self._shard = shard
        topics = config.topics_of(name)
        self._filter = TagFilter(topics.include, topics.exclude, topics.all is not None)
        # Without clean-up, a history that lacks a time without a filter errs on the safe side.
        self._must_record = self._filter != _ALL_TAGS or config.journals[name].cleans_up

    def attach(self, cursor: Cursor | None) -> Attached:
        attached = self._reader.attach(cursor)
        if self._must_record or cursor is None:
            with closing(open_outbox_table(self._config, self._name)) as table:
                self._record(table, attached, is_new=cursor is None)
        return attached

    def _record(self, table: OutboxTable, attached: Attached, *, is_new: bool) -> None:
        stored = _history(table, self._shard)
        if stored is not None and stored.current == self._filter and not is_new:
            return
        highest = table.highest_read(attached.position)
        # The numbers that were read before the first history have an unknown filter, and so prove
        # nothing. Only shard 0 records that limit: a shard that is added later has no history
        # either, and would make all rows that are proven by then unproven.
        is_first = self._shard == 0
        if is_new and is_first:  # the topics may be new, and `start: now` skips rows
            table.store(_VERIFIED_KEY, "{}")
        if is_new and self._config.journals[self._name].capabilities.reads_log:
            # The cursor's origin already excludes the skipped numbers. And this position may not
            # last: a new shard takes over that of a shard which has a cursor.
            highest = 0
        history = stored or FilterHistory(self._filter, highest if is_first and not is_new else 0)
        if is_new and is_first:
            history = history.with_earlier(NO_TAGS, highest)
        if history.current != self._filter:
            history = replace(history.with_earlier(history.current, highest), current=self._filter)
        table.store(FILTERS_KEY.format(shard=self._shard), history.text)


def revoke_proofs(config: Config, name: str, cursors: Sequence[Cursor]) -> None:
    """Make the clean-up keep the rows before the cursors until they are verified."""
    if not can_be_cleaned(config.journals[name]):
        return
    with closing(open_outbox_table(config, name)) as table:
        if (history := _history(table, 0)) is not None:
            highest = max(table.highest_read(cursor.position) for cursor in cursors)
            table.store(FILTERS_KEY.format(shard=0), history.with_earlier(NO_TAGS, highest).text)
        table.store(_VERIFIED_KEY, "{}")


def add_verified(table: OutboxTable, found: Mapping[str, IdRanges]) -> None:
    """Add to `DeletionProof.verified`."""
    known = _verified(table)
    merged = {tag: known.get(tag, NO_IDS) | found.get(tag, NO_IDS) for tag in {*known, *found}}
    table.store(_VERIFIED_KEY, json.dumps({tag: ids.ranges for tag, ids in merged.items()}))


def _verified(table: OutboxTable) -> dict[str, IdRanges]:
    stored = json.loads(table.stored(_VERIFIED_KEY) or "{}")
    return {tag: IdRanges(tuple(map(tuple, ranges))) for tag, ranges in stored.items()}


def _history(table: OutboxTable, shard: int) -> FilterHistory | None:
    text = table.stored(FILTERS_KEY.format(shard=shard))
    return None if text is None else FilterHistory.parse(text)


class ProofReader:
    """Collects the proof for a journal's clean-up from Kafka and the database."""

    def __init__(self, config: Config, name: str, brokers: Brokers) -> None:
        self._config = config
        self._name = name
        self._brokers = brokers
        self._scanned_at: FilterHistory | None = None
        self._shared = NO_IDS
        self._published_as: Callable[[int], int] = lambda number: number

    def __call__(self, table: OutboxTable) -> tuple[Cursor, DeletionProof] | None:
        """Return the slowest cursor with its proof; None while no row may be deleted.

        Raises:
            BridgeError: a server cannot be read, or the database is not that of the cursors.
        """
        progress = self._progress(table)
        if progress is None or not self._has_all_topics(cursor := progress.cursor):
            return None
        # Read after the cursors, so that they have every filter that was used before them.
        first, *others = (_history(table, shard) for shard in range(cursor.shards))
        if first is None:
            return None
        if first != self._scanned_at:  # only a re-anchoring changes these, and it adds a period
            numbers = renumbering_of(self._config, self._name)
            self._published_as = numbers.published if numbers else int
            self._shared, self._scanned_at = table.shared_numbers(), first
        discarded = defaultdict(set)
        for persistence_id, number in progress.discarded:
            discarded[persistence_id].add(number)
        has_queue = self._config.journals[self._name].has_clean_up_queue
        lowest = max(last_number(cursor.origin), _LOWEST_NUMBER)
        passed = range(lowest, last_number(cursor.position) + 1)
        return cursor, DeletionProof(
            [first, *filter(None, others)],
            passed if has_queue else None,
            {parked_range.persistence_id for parked_range in progress.parked},
            discarded,
            self._shared,
            _verified(table),
            self._published_as,
            bool(self._config.topics_of(self._name).compacted),
        )

    def _progress(self, table: OutboxTable) -> JournalProgress | None:
        """Return the shards' progress, if it is that of this database."""
        progress = published_by_all(self._config, self._name, self._brokers)
        if progress is None:
            return None
        try:
            table.require_identity(progress.cursor.identity)  # else its numbers say nothing
        except OperatorError:
            # The database keeps only a shard's latest witnesses, so it also rejects a cursor that
            # has been replaced since it was read. The next round reads the new one.
            later = published_by_all(self._config, self._name, self._brokers)
            if later is None or later.cursor.identity != progress.cursor.identity:
                return None
            raise
        return progress

    def _has_all_topics(self, cursor: Cursor) -> bool:
        """Return False if a topic was deleted, which the relay itself reports."""
        found = self._brokers.topics.identities(topic.name for topic in cursor.topics)
        now = {(name, topic.topic_id) for name, topic in found.items()}
        return all((topic.name, topic.topic_id) in now for topic in cursor.topics)
