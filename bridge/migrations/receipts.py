"""Move the receipts of formats 4 to 6 from `bridge_before` to the clean-up's queue.

A receipt says that a relay has read a row from the log, and under which sequence number. Unlike an
entry of the queue, it has only the row's digest. So the table is scanned once for the event ids.

    entry               persistence_id           number column
    receipt             read:DIGEST              minus its sequence number
    bundle of receipts  readsT N DIGEST DIGEST … minus N, the first of consecutive numbers

A receipt of format 4 holds the hour in which its row was read. It was written only by a relay
without a tag filter, so it proves the row's records, unless the event was parked or discarded.
The clean-up takes no hour for proof, and no number up to `FilterHistory.unknown_until`. So each
such receipt gets the number of the log's first event, and that limit is lowered to the number
before it. That proves no other row: format 4 has recorded no number of a log's event.
"""

import sqlite3
import sys
from collections.abc import Callable, Collection, Iterator
from contextlib import closing
from dataclasses import replace
from functools import cache
from itertools import batched
from typing import Final, NamedTuple

from bridge.clock import wall_clock_ms
from bridge.config import Config
from bridge.core.clean_up import FilterHistory, OldRow, TagFilter
from bridge.core.clean_up_queue import Entries, Entry
from bridge.core.model.limits import STAND_IN_PREFIX
from bridge.journals.log.numbering import NUMBERING_KEY, Numbering
from bridge.journals.ports.outbox_table import FILTERS_KEY, OutboxTable
from bridge.journals.registry import open_outbox_table
from bridge.journals.shared.outbox_table import BLOCK_ROWS

__all__ = ["KafkaProgress", "migrate_receipts", "move_late_receipts"]

_MAX_HOUR: Final = 10_000_000
"""Separates the hours since 1970 from the later numbers, which are times in seconds or more."""

_SORTED_ROWS: Final = 50_000
"""So many entries are sorted by their times, and then bundled."""

_HISTORY_KEY: Final = FILTERS_KEY.format(shard=0)
_PREFIX: Final = "read"
"""Sorts after the digests of the backfill."""


class KafkaProgress(NamedTuple):
    """The state in Kafka that decides which receipts are proof.

    Attributes:
        last_number: every cursor has passed it.
        held: the entities with a parked or a discarded event. Any of their rows may be that event.
    """

    last_number: int = 0
    held: Collection[str] = ()


def migrate_receipts(config: Config, name: str, read_published: Callable[[], KafkaProgress]) -> int:
    """Migrate a journal's receipts; return how many prove nothing.

    Args:
        read_published: is called only if there is a receipt of format 4.
    """
    if not config.journals[name].has_clean_up_queue:
        return 0
    with closing(open_outbox_table(config, name)) as table:
        backfill_end = Numbering.parse(table.stored(NUMBERING_KEY)).last
        history = _history(table)
        has_hours = history is None or history.unknown_until > backfill_end
        if not (has_hours and table.has_had_cursor()):
            return _move(config, name, table, lambda _: None)

        published = cache(read_published)
        unproven = _move(config, name, table, lambda row: _number(row, backfill_end, published()))

        # Last, so that the next `init` continues an interrupted one.
        topics = config.topics_of(name)
        configured = TagFilter(topics.include, topics.exclude, topics.all is not None)
        history = _history(table) or FilterHistory(configured)  # a relay may have started since
        table.store(_HISTORY_KEY, replace(history, unknown_until=backfill_end).text)
    return unproven


def move_late_receipts(config: Config, name: str) -> None:
    """Move the receipts that a relay of format 6 has written after `bridge init`."""
    if config.journals[name].has_clean_up_queue:
        with closing(open_outbox_table(config, name)) as table:
            _move(config, name, table, None)


def _history(table: OutboxTable) -> FilterHistory | None:
    text = table.stored(_HISTORY_KEY)
    return None if text is None else FilterHistory.parse(text)


def _number(row: OldRow, backfill_end: int, published: KafkaProgress) -> int | None:
    """Return the number that replaces a row's hour; None if the hour proves nothing."""
    # A cursor before that number is from an earlier start of the log, and awaits a re-anchor.
    if published.last_number <= backfill_end:
        return None
    entity = row.persistence_id
    is_held = entity in published.held or entity.startswith(STAND_IN_PREFIX)
    return None if is_held else backfill_end + 1


def _move(
    config: Config, name: str, table: OutboxTable, for_hour: Callable[[OldRow], int | None] | None
) -> int:
    """Write the entries, and then delete the receipts; return how many rows have lost an hour.

    Args:
        for_hour: see `_number`. With None, the hours stay where they are.
    """
    with closing(sqlite3.connect("")) as index:  # a week of receipts does not fit in memory
        index.execute("CREATE TABLE receipts (key, number, entry)")
        wanted = (found for found in _receipts(table) if for_hour or found.number >= _MAX_HOUR)
        if index.executemany("INSERT INTO receipts VALUES (?, ?, ?)", wanted).rowcount <= 0:
            return 0
        index.execute("CREATE INDEX by_key ON receipts (key)")

        unproven = 0
        with closing(_of_any_age(config, name)) as listing:
            for rows in batched(listing.old_rows(sys.maxsize), _SORTED_ROWS, strict=False):
                entries: list[Entry] = []
                for row in rows:
                    found = index.execute("SELECT number FROM receipts WHERE key = ?", (row.key,))
                    numbers = {for_hour(row) if for_hour and n < _MAX_HOUR else n for (n,) in found}
                    if None in numbers:
                        unproven += 1
                        continue
                    values = row.event_id, row.key, row.tags, row.time_ms
                    entries += [Entry(number, *values) for number in numbers if number]
                table.enqueue(Entries.of(entries).bundles(wall_clock_ms()))

        moved = index.execute("SELECT entry FROM receipts WHERE entry IS NOT NULL")
        for block in batched(moved, BLOCK_ROWS, strict=False):
            table.unlist([entry for (entry,) in block])
    return unproven


class _Receipt(NamedTuple):
    """`entry` is its text in `bridge_before`; None for all but the first of a bundle."""

    key: str
    number: int
    entry: str | None


def _receipts(table: OutboxTable) -> Iterator[_Receipt]:
    after = _PREFIX, 0
    while page := table.listed_after(*after, BLOCK_ROWS):
        for entry, negated in page:
            if entry.startswith(f"{_PREFIX}:"):
                yield _Receipt(entry.removeprefix(f"{_PREFIX}:"), -negated, entry)
                continue
            _time, first, *keys = entry.split()
            for at, key in enumerate(keys):
                yield _Receipt(key, int(first) + at, None if at else entry)
        after = page[-1]


def _of_any_age(config: Config, name: str) -> OutboxTable:
    """Return the table on a second connection, with all its rows counting as old."""
    journal = config.journals[name].model_copy(update={"delete_after_ms": 0})
    return open_outbox_table(config.model_copy(update={"journals": {name: journal}}), name)
