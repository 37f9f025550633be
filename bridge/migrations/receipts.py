"""Migrate the receipts of format 4, which have no sequence number.

Such a receipt holds the hour in which its row was read from the log. It was written only by a relay
without a tag filter, so it proves the row's records, unless the event was parked or discarded.

The clean-up takes no hour for proof, and no number up to `FilterHistory.unknown_until`. So each
such receipt gets the number of the log's first event, and that limit is lowered to the number
before it. That proves no other row: format 4 has recorded no number of a log's event.
"""

from collections.abc import Callable, Collection, Sequence
from contextlib import closing
from dataclasses import replace
from functools import cache
from itertools import islice
from typing import Final, NamedTuple

from bridge.config import Config
from bridge.core.clean_up import FilterHistory, OldRow, TagFilter
from bridge.core.model.limits import STAND_IN_PREFIX
from bridge.journals.log.numbering import NUMBERING_KEY, Numbering
from bridge.journals.ports.outbox_table import FILTERS_KEY, OutboxTable
from bridge.journals.registry import open_outbox_table
from bridge.journals.shared.outbox_table import BLOCK_ROWS

__all__ = ["KafkaProgress", "migrate_receipts"]

_MAX_HOUR: Final = 10_000_000
"""Separates the hours since 1970 from the later numbers, which are times in seconds or more."""

_ALL_ROWS: Final = 2**62
_HISTORY_KEY: Final = FILTERS_KEY.format(shard=0)


class KafkaProgress(NamedTuple):
    """The state in Kafka that decides which receipts are proof.

    Attributes:
        last_number: every cursor has passed it.
        held: the entities with a parked or a discarded event. Any of their rows may be that event.
    """

    last_number: int = 0
    held: Collection[str] = ()


def migrate_receipts(config: Config, name: str, read_published: Callable[[], KafkaProgress]) -> int:
    """Migrate a journal's receipts, which scans its table once; return how many prove nothing.

    Args:
        read_published: is called only if there is such a receipt.
    """
    journal = config.journals[name]
    if journal.delete_after_ms is None or not journal.is_outbox_from_log:
        return 0
    with closing(open_outbox_table(config, name)) as table:
        backfill_end = Numbering.parse(table.stored(NUMBERING_KEY)).last
        history = _history(table)
        is_migrated = history is not None and history.unknown_until <= backfill_end
        if is_migrated or not table.has_had_cursor():
            return 0

        with closing(_of_any_age(config, name)) as listing:
            unproven = _renumber(listing, table, backfill_end + 1, cache(read_published))

        # Last, so that the next `init` continues an interrupted one.
        topics = config.topics_of(name)
        configured = TagFilter(topics.include, topics.exclude, topics.all is not None)
        history = _history(table) or FilterHistory(configured)  # a relay may have started since
        table.store(_HISTORY_KEY, replace(history, unknown_until=backfill_end).text)
    return unproven


def _history(table: OutboxTable) -> FilterHistory | None:
    text = table.stored(_HISTORY_KEY)
    return None if text is None else FilterHistory.parse(text)


def _of_any_age(config: Config, name: str) -> OutboxTable:
    """Return the table on a second connection, with all its rows counting as old."""
    journal = config.journals[name].model_copy(update={"delete_after_ms": 0})
    return open_outbox_table(config.model_copy(update={"journals": {name: journal}}), name)


def _renumber(
    listing: OutboxTable, table: OutboxTable, number: int, published: Callable[[], KafkaProgress]
) -> int:
    """Replace the hours by `number`; return how many rows keep theirs."""

    def is_proven(row: OldRow) -> bool:
        # A cursor before that number is from an earlier start of the log, and awaits a re-anchor.
        if published().last_number < number:
            return False
        entity = row.persistence_id
        return entity not in published().held and not entity.startswith(STAND_IN_PREFIX)

    rows = (row for row in listing.old_rows(_ALL_ROWS) if any(map(_is_hour, row.numbers)))
    kept = 0
    while block := list(islice(rows, BLOCK_ROWS)):
        proven = list(filter(is_proven, block))
        kept += len(block) - len(proven)
        if proven:
            _replace_receipts(table, proven, number)
    return kept


def _replace_receipts(table: OutboxTable, rows: Sequence[OldRow], number: int) -> None:
    """A row that was read again since has a numbered receipt too, which it keeps."""
    receipts = {
        (number if _is_hour(recorded) else recorded, row.key)
        for row in rows
        for recorded in row.numbers
    }
    table.delete_receipts([row.key for row in rows])
    table.add_receipts(sorted(receipts))


def _is_hour(number: int) -> bool:
    return number < _MAX_HOUR
