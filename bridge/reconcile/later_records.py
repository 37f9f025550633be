"""Find out whose the records are that other producers wrote after a cut-over.

A record with the id of one of the journal's events is the connector's; any other is from another
service. Each event since `bridge init` was left to the connector, or is after the cursor, or has a
record or a dead letter. These are read after the records in question and in this order, so an event
that a running relay publishes meanwhile is not missed.
"""

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import groupby, islice

from bridge.admin.context import JournalContext
from bridge.admin.progress import ProgressCallback, no_progress
from bridge.core.model.cursor import Cursor
from bridge.kafka.consume.ranges import OffsetRanges
from bridge.reconcile import journal_rows
from bridge.reconcile.index import Index, Origin
from bridge.reconcile.loading import IndexLoader
from bridge.reconcile.topics import TopicRecord, read_records
from bridge.records.cut_over import CutOver

__all__ = ["read_journal_records"]

_IS_HELD_BACK = f"origin = {Origin.FOREIGN:d}"
_IS_OURS = (
    f"event_id IN (SELECT event_id FROM records WHERE NOT {_IS_HELD_BACK} AND event_id NOTNULL)"
)
_HELD_BACK = f"""
SELECT topic, partition, offset, pid, problem, event_id, NOT {_IS_OURS} FROM records
WHERE {_IS_HELD_BACK}
"""
_BATCH = 5_000


def read_journal_records(
    context: JournalContext,
    cut_over: CutOver | None,
    spans: OffsetRanges,
    *,
    wants: Callable[[str, int, bytes | None], bool] | None = None,
    progress: ProgressCallback = no_progress,
    parts: bool = False,
    id_header: str | None = None,
    start: Cursor | None = None,
) -> Iterator[TopicRecord]:
    """Like `read_records`, but the connector's records from after a cut-over are not foreign.

    Args:
        start: read the journal from here instead of from the committed cursors.

    Raises:
        BridgeError: the database or the brokers cannot be read.
    """
    read = partial(read_records, context.brokers.settings, spans, wants, progress, parts=parts)
    if cut_over is None:
        yield from read(id_header=id_header)
        return
    records = read(id_header=id_header or journal_rows.id_header(context), source=context.source)
    with Index() as index:
        yield from _holding_back(index, records, cut_over)
        loader = IndexLoader(context, index, journal_rows.id_column(context))

        def add_published() -> None:
            now = context.whole_topics({topic for topic, _ in spans})
            above = {
                at: (max(now[at][0], end), now[at][1])
                for at, (_, end) in spans.items()
                if at in now
            }
            loader.add_topics(above, cut_over, Origin.LATER, with_foreign=False)
            loader.add_dead_letters()

        for add in (
            partial(loader.add_cut_over, cut_over),
            partial(loader.add_unpublished, start),
            add_published,
        ):
            if index.has("records", f"{_IS_HELD_BACK} AND NOT {_IS_OURS}"):
                add()
        for topic, partition, offset, key, problem, event_id, is_foreign in index.select(
            _HELD_BACK
        ):
            yield TopicRecord(
                topic,
                partition,
                offset,
                key,
                None,
                0,
                problem,
                event_id=event_id,
                is_foreign=is_foreign,
            )


def _holding_back(
    index: Index, records: Iterable[TopicRecord], cut_over: CutOver
) -> Iterator[TopicRecord]:
    """Yield the records whose producer is clear. Store the others, and the relay's event ids."""

    def is_doubtful(record: TopicRecord) -> bool:
        has_id = record.is_foreign and record.event_id is not None
        return has_id and record.offset >= cut_over.end(record.topic, record.partition)

    for are_doubtful, group in groupby(records, is_doubtful):
        while batch := list(islice(group, _BATCH)):
            if are_doubtful:
                entries = ((*r[:4], r.problem, r.event_id, Origin.FOREIGN) for r in batch)
                index.add(
                    "records", "topic, partition, offset, pid, problem, event_id, origin", entries
                )
            else:
                index.add("records", "event_id", ((r.event_id,) for r in batch if not r.is_foreign))
                yield from batch
