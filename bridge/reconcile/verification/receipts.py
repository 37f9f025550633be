"""`bridge verify --write-receipts`: give the clean-up proof of the rows that are in the topics."""

import time
from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import closing
from itertools import groupby, islice

from bridge.admin.context import JournalContext
from bridge.core.model.id_ranges import IdRange, IdRanges
from bridge.errors import SetupError
from bridge.journals.ports.verify import SourceEvent, VerifySource
from bridge.journals.registry import open_outbox_table
from bridge.journals.shared.outbox_table import BLOCK_ROWS
from bridge.reconcile.index import Index, Pairing
from bridge.relay.clean_up_proof import add_verified

__all__ = ["require_clean_up", "write_receipts"]

# `tags` is empty unless each of the row's tags has a topic.
_IS_PROVEN = f"(pairing = {Pairing.EQUAL:d} OR is_proven) AND tags <> ''"
_PROVEN_KEYS = f"SELECT receipt FROM rows GROUP BY receipt HAVING min({_IS_PROVEN})"
_PROVEN_TAGS = f"""
SELECT DISTINCT value FROM (SELECT tags FROM rows GROUP BY rank HAVING min({_IS_PROVEN})),
  json_each(tags)
"""


def require_clean_up(context: JournalContext) -> None:
    """Raise `SetupError` if nothing would use the receipts."""
    if context.journal.delete_after_ms is None:
        raise SetupError(
            f"journal {context.name} has no clean-up that would use the receipts",
            "set `delete_after_ms`, run `bridge init`, and restart the relays first",
            code="journal-unfit",
        )


def write_receipts(context: JournalContext, index: Index, source: VerifySource) -> None:
    """Store the proof for the compared rows that have their record in each of their topics."""
    with closing(open_outbox_table(context.config, context.name)) as table:
        if not context.journal.is_outbox_from_log:
            add_verified(table, _proven_numbers(context, index, source.rows()))
            return
        # A log's row need not have a number, so all get one that no event has: the time in s.
        number = int(time.time())
        found = index.select(_PROVEN_KEYS)
        while keys := [(number, key) for (key,) in islice(found, BLOCK_ROWS)]:
            table.add_receipts(keys)
        add_verified(table, {tag: IdRanges.of([number]) for (tag,) in index.select(_PROVEN_TAGS)})


def _proven_numbers(
    context: JournalContext, index: Index, rows: Iterable[SourceEvent]
) -> dict[str, IdRanges]:
    """Return by tag the ranges of numbers in which each of its rows is proven.

    The table is read again, because a row that was not compared must end a range too.
    """
    names, is_proven = context.names, f"topic = ? AND pid = ? AND sequence_nr = ? AND {_IS_PROVEN}"

    def entries() -> Iterator[tuple[str, int, bool]]:
        for row in (row for row in rows if not row.gone):
            events = [
                (topic, row.persistence_id, row.sequence_nr) for topic in names.of_tags(row.tags)
            ]
            is_found = bool(events) and all(
                index.has("rows", is_proven, *event) for event in events
            )
            yield from ((tag, row.sequence_nr, is_found) for tag in row.tags or ("",))

    ranges = defaultdict[str, list[IdRange]](list)
    with Index() as by_tag:
        by_tag.add("rows", "tags, sequence_nr, is_proven", entries())
        query = "SELECT tags, min(is_proven), sequence_nr FROM rows GROUP BY 1, 3 ORDER BY 1, 3"
        for (tag, is_found), run in groupby(by_tag.select(query), lambda row: row[:2]):
            if is_found:
                *_, first = next(run)
                ranges[tag].append((first, max((number for *_, number in run), default=first)))
    return {tag: IdRanges(tuple(found)) for tag, found in ranges.items()}
