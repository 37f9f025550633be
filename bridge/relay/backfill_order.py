"""Refuse a first start whose backfill could publish a key's events in another order.

The backfill publishes the rows from before `bridge init` in the table's order. Without a rising id
that is the order of their times, which need not be that of their commits (decision 150). A
compacted topic keeps only the last event, so it needs more proof than others.
"""

from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager
from itertools import groupby

from bridge.config import Config
from bridge.core.compare.answer import Answer
from bridge.core.compare.order import CLOSE_MS, OrderFacts, is_later
from bridge.core.model.positions import BackfillPosition
from bridge.core.model.rows import JournalRow
from bridge.core.plurals import count_of
from bridge.errors import OperatorError
from bridge.journals.ports.journal import JournalReader
from bridge.journals.ports.risks import Risk
from bridge.journals.registry import open_health, open_journal
from bridge.kafka.factory import topic_names
from bridge.records.topic_names import TopicNames

__all__ = [
    "backfill_order_problem",
    "backfill_risks",
    "doubtful_backfill_keys",
    "has_unordered_key",
    "keys_in_doubt",
]

_EXAMPLES = 5

_Stream = tuple[str, str]
"""A topic and a key."""


def backfill_order_problem(config: Config, name: str) -> OperatorError | None:
    """Return the refusal, if there is one. It may read the whole backfill; raises `BridgeError`."""
    doubtful = doubtful_backfill_keys(config, name)
    if not doubtful:
        return None
    examples = ", ".join(map(repr, sorted({key for _, key in doubtful})[:_EXAMPLES]))
    keys = count_of(len(doubtful), "key")
    return OperatorError(
        f"journal {name} has no cursor, and nothing shows which row from before `bridge init` is "
        f"the last of {keys} of compacted topics, such as {examples}: `columns.id` names no "
        "rising id, and no times more than 5 s apart order them",
        "run `bridge cursors reanchor`, which asks for your decision and publishes the backfill",
        code="event-order",
    )


def backfill_risks(config: Config, name: str) -> list[Risk]:
    """Return the unaccepted risk that nothing orders a key's rows. It may read the backfill."""
    journal = config.journals[name]
    has_times = journal.effective_layout.timestamp is not None
    # PostgreSQL and SQLite order equal times by the inserts. MySQL has only the primary key.
    orders_ties = journal.database != "mysql"
    is_accepted = "unordered-backfill" in journal.accept_risks
    if is_accepted or (has_times and orders_ties) or not _may_be_unordered(config, name):
        return []
    with _backfill(config, name) as rows:
        if not has_unordered_key(rows, topic_names(config, name), has_times=has_times):
            return []
    evidence = "their times are equal" if has_times else "`columns.timestamp` no time"
    what = (
        "nothing shows the order of a key's rows from before `bridge init`: `columns.id` names no "
        f"rising id, and {evidence}"
    )
    remedy = (
        "only if the table still has every unpublished row, run `bridge uninstall --drop-events`; "
        "then name a column that orders the rows as `columns.id`, or set `start: now` to leave out "
        "all present rows, and run `bridge init`"
    )
    return [Risk("unordered-backfill", what, remedy)]


def has_unordered_key(rows: Iterable[JournalRow], names: TopicNames, *, has_times: bool) -> bool:
    """Return whether a topic gets two rows of one key that no time orders.

    Args:
        rows: sorted by time, if they have one.
    """
    for _, tied in groupby(rows, lambda row: row.timestamp_ms if has_times else 0):
        seen: set[_Stream] = set()
        for row in tied:
            streams = {(topic, row.persistence_id) for topic in names.of_tags(row.tags)}
            if streams & seen:
                return True
            seen |= streams
    return False


def doubtful_backfill_keys(config: Config, name: str) -> set[_Stream]:
    """Read a new cursor's backfill if it can have any `keys_in_doubt`, and return those."""
    names = topic_names(config, name)
    if not names.compacted or not _may_be_unordered(config, name):
        return set()
    has_times = config.journals[name].effective_layout.timestamp is not None
    with _backfill(config, name) as rows:
        return keys_in_doubt(rows, names, has_times=has_times)


def _may_be_unordered(config: Config, name: str) -> bool:
    journal = config.journals[name]
    layout = journal.effective_layout
    is_ordered = layout.sequence_nr or layout.id or not journal.capabilities.has_commit_order
    return not is_ordered and journal.start == "beginning"


@contextmanager
def _backfill(config: Config, name: str) -> Iterator[Iterator[JournalRow]]:
    limits = config.relay.page_limits
    with closing(open_journal(config, name, limits, writes_checkpoint=False)) as reader:
        if config.journals[name].capabilities.reads_log:
            yield _listed_rows(reader)
        else:
            with closing(open_health(config, name)) as health:
                last_number = health.copied_by_init() or 0
            yield _copied_rows(reader, last_number)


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
