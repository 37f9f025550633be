"""Read every event that a journal still has, with its number, for a replay or a rebuild.

Relays and writers may be running. The keys of the rows are listed first, unless a scan is sure to
find them all. The relay's reader then supplies the contents in commit order. What it does not
return is read entity by entity: rows of a journal that is read from a log or has no order, and
outbox rows whose copies were purged while it ran. `TableRows` supplies the rows of an outbox table
that the database has no numbers for.

The topics are read once, into an index. They number those rows, and show which rows were deleted.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from functools import lru_cache
from operator import attrgetter

from bridge.admin.context import JournalContext
from bridge.admin.fenced_commit import cursors_in_use
from bridge.admin.progress import ProgressCallback, with_progress
from bridge.core.model.cursor import Cursor
from bridge.core.model.limits import STAND_IN_PREFIX
from bridge.core.model.numbering import last_number
from bridge.core.model.rows import (
    EncodedRowKey,
    JournalRow,
    UnreadableRow,
    persistence_id_bytes,
    persistence_id_text,
)
from bridge.core.model.sharding import Shard
from bridge.core.plurals import count_of
from bridge.journals.ports.verify import RowState, SourceEvent, VerifySource
from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.consume.ranges import OffsetRanges
from bridge.reconcile.index import Index, Origin
from bridge.reconcile.loading import IndexLoader, add_topic_records
from bridge.reconcile.reinstalled_rows import last_rows_in_doubt, misplaced_rows
from bridge.reconcile.resend import RowSpool, key_of
from bridge.reconcile.selection import EventFilter, RowSelection
from bridge.reconcile.table_rows import TableRows
from bridge.reconcile.topics import journal_topics, read_records
from bridge.reconcile.verdict import IfUnknown
from bridge.reconcile.whole_journal import WholeJournal, shown_key
from bridge.records.cut_over import CutOver
from bridge.records.parked_codec import ParkedLedger

__all__ = ["History", "HistoryCounts"]

_EXAMPLES = 5

# The spool has the last word, since most rows are not in the index.
_PUBLISHED_WITHOUT_ROW = f"""
SELECT pid, sequence_nr, time_ms, CASE origin WHEN {Origin.CUT_OVER:d} THEN topic END FROM records
WHERE origin IN ({Origin.TOPIC:d}, {Origin.CUT_OVER:d})
  AND rowid NOT IN (SELECT record FROM rows WHERE record IS NOT NULL)
"""

_RELAYED = f"""FROM records
WHERE origin IN ({Origin.TOPIC:d}, {Origin.LATER:d}, {Origin.LOG:d}) AND topic IS NOT ?1"""

# A poller may repeat a record, and the relay repeats those whose rows the poller had yet to mark.
_SENT_BY_POLLER = f"""
SELECT topic, pid, payload FROM records WHERE origin = {Origin.FOREIGN:d} AND topic IS NOT ?1
EXCEPT SELECT topic, pid, payload {_RELAYED}
"""


@dataclass(slots=True)
class HistoryCounts:
    """The selected events, and those left out, as `docs/reference/json-output.md` defines them.

    Attributes:
        may_lack_more: rows are deleted, and the topics no longer show all events; or a poller's
            records outnumber its rows.
    """

    selected: int = 0
    parked: int = 0
    discarded: int = 0
    marked_sent: int = 0
    deleted: int = 0
    without_topic: int = 0
    repeated: int = 0
    unknown_order: int = 0
    unknown_id: int = 0
    unreadable: int = 0
    may_lack_more: bool = False

    @property
    def unknown(self) -> int:
        """The rows that are left out because their order or identity is unknown."""
        return self.unknown_order + self.unknown_id


class History:
    """Fills a spool with the events that `wanted` selects, and an index with their records.

    Args:
        counts: is kept up to date.
        refusal: builds an error from reason and hint.
        cut: the topics' high watermarks at an earlier time. With it, the events that the relay has
            yet to publish are left out.
        includes_marked: also take the rows that a poller has marked as sent.
        if_unknown: the decision for rows whose order or identity is unknown.
        target: a topic with earlier replays. Its records are `LATER` ones in the index.

    Attributes:
        ledger: the parked and discarded events. It is read after the cursors.
        first_deleted: an event that was published and has no row, although no restore has lost it.
        surplus_of_poller: by how many the distinct records of other producers outnumber the rows
            that were left to a poller.
        may_lack_records: some events may have no record of a relay in the topics.
    """

    def __init__(
        self,
        context: JournalContext,
        wanted: EventFilter,
        spool: RowSpool,
        index: Index,
        counts: HistoryCounts,
        refusal: Callable[[str, str], Exception],
        *,
        cut: Mapping[PartitionId, int] | None = None,
        includes_marked: bool = False,
        if_unknown: IfUnknown | None = None,
        target: str | None = None,
    ) -> None:
        self._context = context
        self._wanted = wanted
        self._spool = spool
        self._index = index
        self._counts = counts
        self._refusal = refusal
        self._only_published = cut is not None
        self._includes_marked = includes_marked
        self._if_unknown = if_unknown
        self._target = target
        self._layout = context.journal.effective_layout
        self._journal = WholeJournal(context, refusal)
        self._loader = IndexLoader(context, index)
        self._has_topic = lru_cache(context.names.routes)
        self._doubtful_keys: list[str] = []
        self._is_known_whole = False
        self._table: TableRows | None = None
        self.surplus_of_poller = 0
        self.selection = RowSelection(wanted)
        self.ledger = ParkedLedger()
        self.first_deleted: EncodedRowKey | None = None

        # Each event below these offsets had a row, so one that the read does not find was deleted.
        self._of_tags = {topic for tag in wanted.tags if (topic := context.names.of_tag(tag))}
        spans = context.whole_topics(self._topics(of_any_tag=not wanted.tags))
        self._ends = {tp: end if cut is None else cut.get(tp, 0) for tp, (_, end) in spans.items()}
        has_expired = any(begin > 0 for begin, _ in spans.values())
        is_compacted = any(context.names.is_compacted(topic) for topic, _ in spans)
        self.may_lack_records = has_expired or is_compacted or context.journal.replaces_poller

    def read(self, progress: ProgressCallback) -> None:
        """Fill the spool and finish it; blocks.

        Raises:
            OperatorError: a cursor is lost, or a selected row is unreadable.
            BridgeError: the database or the brokers cannot be read.
        """
        done = 0
        for rows, is_ordered in self._pages(progress):
            self._spool.add(rows, self._selects, self._sort_key(is_ordered=is_ordered))
            done += len(rows)
            progress(f"reading {self._context.name}", done, 0)
        self._counts.selected, unread = self._spool.finish()
        self._counts.unreadable += unread
        if row := self._spool.first_unreadable():
            why = f"event {shown_key(key_of(row))} cannot be sent: {row.reason}"
            raise self._refusal(why, "correct its row")
        if self._context.journal.replaces_poller:
            self.surplus_of_poller = self._count_surplus_of_poller()
        self._count_deleted()

    def restore_order(self) -> None:
        """Renumber or leave out the rows that `bridge init` may have numbered out of order."""
        context, spool = self._context, self._spool
        left_out = 0
        for key, number, is_certain in list(
            misplaced_rows(context, spool.events(), self._has_record)
        ):
            if is_certain or self._if_unknown == "publish":
                spool.renumber(key, number)
            else:
                spool.remove(self._doubted(key))
                left_out += 1

        # A read model would keep an order that the former producer's consumers never saw.
        if self._only_published and self._if_unknown != "publish":
            in_doubt = map(self._doubted, last_rows_in_doubt(context, spool, self._has_record))
            left_out += spool.drop(in_doubt, with_earlier=True)
        self._counts.selected -= left_out
        self._counts.unknown_order += left_out

    def require_decided(self, verb: str) -> None:
        """Refuse rows in doubt, unless there is a decision. `verb` says what the command does."""
        unknown = self._counts.unknown
        if unknown and self._if_unknown is None:
            rows = count_of(unknown, "row")
            raise self._refusal(
                f"the order or identity of {rows} is unknown; their keys include "
                f"{', '.join(map(repr, self._doubtful_keys))}",
                f"add `--if-unknown publish`, which {verb} them in the backfill's order and may so "
                "reorder a key's events, or `--if-unknown skip`, which leaves them out",
            )

    def _doubted(self, key: EncodedRowKey) -> EncodedRowKey:
        """Keep the key as an example, and return it."""
        name = key[0].decode(errors="replace")
        if len(self._doubtful_keys) < _EXAMPLES and name not in self._doubtful_keys:
            self._doubtful_keys.append(name)
        return key

    def _pages(self, progress: ProgressCallback) -> Iterator[tuple[Sequence[JournalRow], bool]]:
        """Yield all rows, and whether they are in commit order."""
        self._journal.cursor(0)  # refuses a journal without one
        if self._loader.by_event_id:
            yield from self._table_pages(progress, with_unmarked=True)
            return
        keys = self._wanted.keys
        if keys or self._only_published or not self._journal.scan_is_complete():
            step = f"listing {self._context.name}"
            self._spool.limit_to(with_progress(self._listed(), progress, step, 0))
        if self._layout.sent or self._counts.unreadable:
            yield from self._table_pages(progress, with_unmarked=self._counts.unreadable > 0)
        else:
            self._read_kafka(progress, numbers_rows=False)
        yield from self._journal.pages(self._spool.unread(), scan=not keys)

    def _sort_key(self, *, is_ordered: bool) -> Callable[[JournalRow], int] | None:
        """A handler may read other entities, so a rebuild comes close to the order of the commits.

        An outbox table's numbers count all its events, with the substitutes first.
        """
        if not self._only_published:
            return None
        if self._layout.sequence_nr is None:
            return attrgetter("sequence_nr")
        return None if is_ordered else attrgetter("timestamp_ms")

    def _listed(self) -> Iterator[tuple[EncodedRowKey, bool]]:
        """Yield each row's key, and whether it is wanted."""
        entities = list(map(persistence_id_bytes, self._wanted.keys))
        # Only its own shard's cursor shows whether a row is published.
        shards = self._journal.cursor(0).shards if self._only_published else 1
        for shard in range(shards):
            with closing(self._journal.open_source(shard)[1]) as source:
                rows: Iterable[SourceEvent] = (
                    source.rows_of(entities) if entities else source.rows()
                )
                if shards > 1:
                    owns = Shard(shard, shards).owns
                    rows = (row for row in rows if owns(persistence_id_text(row.persistence_id)))
                yield from self._with_numbers(rows)
                # This spares a replay of a few entities the reading of all topics.
                if entities and self._layout.sequence_nr:
                    self._is_known_whole = not _has_deleted_events(source, entities)

    def _with_numbers(self, rows: Iterable[SourceEvent]) -> Iterator[tuple[EncodedRowKey, bool]]:
        # Without a commit order, a pending row may follow a hole.
        has_order = self._context.journal.capabilities.has_commit_order
        takes_pending = has_order and not self._only_published
        tags = frozenset(self._wanted.tags)
        for row in rows:
            if row.state in (RowState.NOT_COPIED, RowState.UNIDENTIFIED):
                self._counts.unreadable += 1
                continue
            is_due = takes_pending or row.state != RowState.PENDING
            has_other_tags = bool(tags) and row.tags_known and tags.isdisjoint(row.tags)
            yield (row.persistence_id, row.sequence_nr), is_due and not has_other_tags

    def _table_pages(
        self, progress: ProgressCallback, *, with_unmarked: bool
    ) -> Iterator[tuple[Sequence[JournalRow], bool]]:
        """Yield the rows that only the table has, and count those that are left out."""
        sends_unknown, counts = self._if_unknown == "publish", self._counts
        table = self._table = TableRows(
            self._context,
            self._index,
            self.selection,
            includes_marked=self._includes_marked,
            sends_unknown=sends_unknown,
        )
        has_rows = table.read(progress, with_unmarked=with_unmarked)
        cursors = cursors_in_use(self._context)
        if has_rows:
            self._loader.add_unpublished()
        self._read_kafka(progress, numbers_rows=has_rows)
        last_published = max((last_number(cursor.position) for cursor in cursors), default=0)
        table.find_numbers(self._target, last_published)

        counts.unreadable = max(0, counts.unreadable - table.count_rewritten())
        for rows in table.pages():
            if self._only_published:
                self._spool.limit_to(
                    (key_of(row), not self._is_pending(row, cursors)) for row in rows
                )
            else:
                self._spool.expect(map(key_of, rows))
            yield rows, False
        counts.marked_sent = table.count("marked_sent")
        counts.repeated = table.count_repeated()
        if not sends_unknown:
            counts.unknown_order = table.count("unknown_order")
            counts.unknown_id = table.count("unknown_id")
            self._doubtful_keys = table.doubtful_keys(_EXAMPLES)
            self._spool.leave_out(table.keys_of_unknown_ids())

    def _is_pending(self, row: JournalRow, cursors: Sequence[Cursor]) -> bool:
        """Return whether the relay may have had yet to publish a row of the table."""
        if not self._has_record(key_of(row), Origin.LOG):
            return False
        # With the trigger, the listing of its copies decides.
        if not self._loader.by_event_id:
            return True
        # The log was read from the slowest shard's cursor.
        own = (c for c in cursors if Shard(c.shard, c.shards).owns(row.persistence_id))
        return all(row.sequence_nr > last_number(cursor.position) for cursor in own)

    def _topics(self, *, of_any_tag: bool) -> list[str]:
        topics = journal_topics(self._context, self._of_tags or None)
        return [topic for topic in topics if of_any_tag or topic in self._of_tags]

    def _read_kafka(self, progress: ProgressCallback, *, numbers_rows: bool) -> None:
        """Read the ledger, and then the topics up to their present ends."""
        context = self._context
        self.ledger = context.ledger()
        cut_over = context.cut_over(self.ledger.notes)
        self._loader.add_cut_over(cut_over)
        needs_content = numbers_rows or self._wanted.limits_times or context.journal.replaces_poller

        def add(spans: OffsetRanges, origin: Origin, source: bytes | None) -> None:
            records = read_records(
                context.brokers.settings,
                spans,
                progress=progress,
                parts=needs_content,
                id_header=self._loader.id_header if numbers_rows else None,
                source=source,
            )
            add_topic_records(self._index, records, origin)

        if not self._is_known_whole:
            topics = self._topics(of_any_tag=numbers_rows or not self._wanted.tags)
            earlier, later = {}, {}
            for tp, (begin, end) in context.whole_topics(topics).items():
                middle = max(begin, min(end, self._ends.get(tp, 0)))
                earlier[tp], later[tp] = (begin, middle), (middle, end)
            add(earlier, Origin.TOPIC, context.source if cut_over else None)
            add(later, Origin.LATER, context.source if cut_over else None)
        if self._target is not None:
            add(context.whole_topics([self._target]), Origin.LATER, context.source)
        if numbers_rows:
            self._loader.add_dead_letters()

    def _has_record(self, key: EncodedRowKey, origin: Origin = Origin.TOPIC) -> bool:
        self._index.sort("records", "pid, sequence_nr")
        return self._index.has(
            "records", "pid = ? AND sequence_nr = ? AND origin = ?", *key, origin
        )

    def _count_surplus_of_poller(self) -> int:
        """Compare only counts, since a poller's records may spell keys and payloads otherwise."""
        entities = set(map(persistence_id_bytes, self._wanted.keys))
        sent = Counter(
            topic
            for topic, key, _ in self._index.select(_SENT_BY_POLLER, self._target)
            if (not entities or key in entities) and (not self._of_tags or topic in self._of_tags)
        )
        if not sent:
            return 0

        table = self._table
        if table and self._layout.sent and CutOver.from_notes(self.ledger.notes) is None:
            return sum(max(0, count - table.count_marked(topic)) for topic, count in sent.items())

        # Any row may then be the poller's, unless the relay has a record of it.
        relayed = self._index.select(f"SELECT pid, sequence_nr {_RELAYED}", self._target)
        left_out = self._counts.marked_sent + self._counts.unknown + self._counts.unreadable
        return max(0, sent.total() - self._spool.count_rows_except(relayed) - left_out)

    def _count_deleted(self) -> None:
        """Count the selected events of which only a record is left, or a cut-over's note."""
        entities = set(map(persistence_id_bytes, self._wanted.keys))
        times_ms, noted = self._wanted.times_ms, self._of_tags if self._only_published else ()
        published = (
            (pid, number)
            for pid, number, time_ms, left_in in self._index.select(_PUBLISHED_WITHOUT_ROW)
            if (not entities or pid in entities)
            and (time_ms is None or time_ms in times_ms)
            and (left_in is None or left_in in noted)
        )
        for pid, number in self._spool.without_row(published):
            self._counts.deleted += 1
            if not (self.first_deleted or self.ledger.has_lost(persistence_id_text(pid), number)):
                self.first_deleted = pid, number
        deletes_rows = self._counts.deleted > 0 or self._context.journal.delete_after_ms is not None
        deletes_rows = deletes_rows or self.surplus_of_poller > 0
        self._counts.may_lack_more = deletes_rows and self.may_lack_records

    def _selects(self, row: JournalRow) -> bool:
        if not self.selection.matches(row):
            return False
        may_have_any_tag = type(row) is UnreadableRow and not row.tags_known
        if not (may_have_any_tag or self._has_topic(row.tags)):
            self._counts.without_topic += 1
            return False
        if self.ledger.discarded and row[:2] in self.ledger.discarded:
            self._counts.discarded += 1
            return False
        if self.ledger.entities and self._is_parked(row):
            self._counts.parked += 1
            return False
        # A row without a usable key is never published.
        return not (self._only_published and row.persistence_id.startswith(STAND_IN_PREFIX))

    def _is_parked(self, row: JournalRow) -> bool:
        if self._only_published:
            return self.ledger.is_parked(row.persistence_id, row.sequence_nr)
        # The relay will park the entity's pending events too.
        return any(
            row.sequence_nr >= entity.first and entity.aggregate_type in (None, *row.tags)
            for entity in self.ledger.entities_of(row.persistence_id)
        )


def _has_deleted_events(source: VerifySource, entities: Sequence[bytes]) -> bool:
    """Return whether an event store may have deleted some events of these entities."""
    first = dict.fromkeys(entities, 2**63)
    for row in source.rows_of(entities):
        first[row.persistence_id] = min(row.sequence_nr, first.get(row.persistence_id, 2**63))
    return max(first.values()) > 1
