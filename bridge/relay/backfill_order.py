"""Refuse a first start whose backfill could end a key of a compacted topic on an older state.

The backfill publishes the rows from before `bridge init` in the table's order. Without a rising id
that is the order of their times, which need not be that of their commits (decision 150).
"""

from collections.abc import Iterable, Iterator
from contextlib import closing

from bridge.config import Config
from bridge.core.compare.answer import Answer
from bridge.core.compare.order import CLOSE_MS, OrderFacts, is_later
from bridge.core.model.positions import BackfillPosition
from bridge.core.model.rows import JournalRow
from bridge.envelope.topic_names import TopicNames
from bridge.errors import OperatorError
from bridge.journals.ports.journal import JournalReader
from bridge.journals.registry import open_health, open_journal
from bridge.kafka.factory import topic_names

__all__ = ["backfill_order_problem", "doubtful_backfill_keys", "keys_in_doubt"]

_EXAMPLES = 5

_Stream = tuple[str, str]
"""A topic and a key."""


def backfill_order_problem(config: Config, name: str) -> OperatorError | None:
    """Return the refusal, if there is one. It may read the whole backfill; raises `BridgeError`."""
    doubtful = doubtful_backfill_keys(config, name)
    if not doubtful:
        return None
    examples = sorted({key for _, key in doubtful})[:_EXAMPLES]
    return OperatorError(
        f"journal {name} has no cursor, and nothing shows which row from before `bridge init` is "
        f"the last of {len(doubtful)} keys of compacted topics, such as {examples}: "
        "`columns.id` names no rising id, and no times more than 5 s apart order them",
        "run `bridge cursors reanchor`, which asks for your decision and publishes the backfill",
        code="event-order",
    )


def doubtful_backfill_keys(config: Config, name: str) -> set[_Stream]:
    """Read a new cursor's backfill if it can have any `keys_in_doubt`, and return those."""
    journal, names = config.journals[name], topic_names(config, name)
    layout = journal.effective_layout
    is_ordered = layout.sequence_nr or layout.id or not journal.capabilities.has_commit_order
    if is_ordered or not names.compacted or journal.start != "beginning":
        return set()

    limits = config.relay.page_limits
    with closing(open_journal(config, name, limits, writes_checkpoint=False)) as reader:
        if journal.is_outbox_from_log:
            rows = _listed_rows(reader)
        else:
            with closing(open_health(config, name)) as health:
                rows = _copied_rows(reader, health.copied_by_init() or 0)
        return keys_in_doubt(rows, names, has_times=layout.timestamp is not None)


def keys_in_doubt(
    rows: Iterable[JournalRow], names: TopicNames, *, has_times: bool
) -> set[_Stream]:
    """Return the keys of compacted topics whose last row is not known to follow the one before.

    Args:
        rows: sorted by time, if they have one. Only the keys of the last seconds are then kept.
    """
    doubtful: set[_Stream] = set()
    recent: dict[_Stream, OrderFacts] = {}
    older: dict[_Stream, OrderFacts] = {}
    recent_since_ms = 0
    for row in rows:
        order = OrderFacts(time_ms=row.timestamp_ms) if has_times else OrderFacts()
        # Two generations of keys bound the memory: a row from before `older` is clearly earlier.
        if has_times and row.timestamp_ms > recent_since_ms + CLOSE_MS:
            older, recent, recent_since_ms = recent, {}, row.timestamp_ms
        for topic in filter(names.is_compacted, names.of_tags(row.tags)):
            stream = topic, row.persistence_id
            previous = recent.get(stream, older.get(stream))
            if previous is None or is_later(order, previous) is Answer.YES:
                doubtful.discard(stream)
            else:
                doubtful.add(stream)
            recent[stream] = order
    return doubtful


def _listed_rows(reader: JournalReader) -> Iterator[JournalRow]:
    """Yield the rows that precede a log."""
    position = reader.attach(None).position
    while isinstance(position, BackfillPosition):
        page = reader.read(position, settle=False)
        yield from page.rows
        position = page.end


def _copied_rows(reader: JournalReader, last_number: int) -> Iterator[JournalRow]:
    """Yield the rows that `bridge init` has numbered for the trigger."""
    position = reader.attach(None).position
    is_done = not last_number
    while not is_done:
        page = reader.read(position, settle=False)
        rows = [row for row in page.rows if row.sequence_nr <= last_number]
        yield from rows
        is_past = len(rows) < len(page.rows) and not isinstance(page.window, BackfillPosition)
        is_done = is_past or page.drained or page.stalled is not None
        position = page.end
