"""`bridge verify --write-receipts`: give the clean-up proof of the rows that are in the topics."""

import json
from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import closing
from itertools import batched, groupby

from bridge.admin.context import JournalContext
from bridge.clock import wall_clock_ms
from bridge.core.clean_up_queue import BUNDLE_ENTRIES, ID_CHARACTERS, Entries, Entry
from bridge.core.model.id_ranges import IdRange, IdRanges
from bridge.errors import SetupError
from bridge.journals.ports.verify import SourceEvent, VerifySource
from bridge.journals.registry import open_outbox_table
from bridge.reconcile.index import Index, Pairing
from bridge.relay.clean_up_proof import add_verified

__all__ = ["require_clean_up", "write_receipts"]

# `tags` is empty unless each of the row's tags has a topic.
_IS_PROVEN = f"(pairing = {Pairing.EQUAL:d} OR is_proven) AND tags <> ''"
_PROVEN_ROWS = f"""
SELECT DISTINCT id_text, receipt, tags, coalesce(time_ms, 0) AS time FROM rows
WHERE receipt IN (SELECT receipt FROM rows GROUP BY receipt HAVING min({_IS_PROVEN})) ORDER BY time
"""
_PROVEN_TAGS = f"""
SELECT DISTINCT value FROM (SELECT tags FROM rows GROUP BY rank HAVING min({_IS_PROVEN})),
  json_each(tags)
"""


def require_clean_up(context: JournalContext) -> None:
    """Raise `SetupError` if nothing would use the receipts."""
    if not context.journal.cleans_up:
        raise SetupError(
            f"journal {context.name} has no clean-up that would use the receipts",
            "set `delete_after_ms` or `mark_sent`, run `bridge init`, and restart the relays first",
            code="journal-unfit",
        )


def write_receipts(context: JournalContext, index: Index, source: VerifySource) -> None:
    """Store the proof for the compared rows that have their record in each of their topics."""
    with closing(open_outbox_table(context.config, context.name)) as table:
        if not context.journal.has_clean_up_queue:
            add_verified(table, _proven_numbers(context, index, source.rows()))
            return
        # A log's row need not have a number, so all get one that no event has: the time in s.
        now_ms = wall_clock_ms()
        number = now_ms // 1_000
        add_verified(table, {tag: IdRanges.of([number]) for (tag,) in index.select(_PROVEN_TAGS)})
        entries = (_entry(number, *row) for row in index.select(_PROVEN_ROWS))
        for block in batched(entries, BUNDLE_ENTRIES, strict=False):
            table.enqueue(Entries.of(block).bundles(now_ms))


def _entry(number: int, event_id: str | None, key: str, tags: str, time_ms: int) -> Entry:
    """The index has the empty tag for a row without any."""
    own_tags = tuple(filter(None, json.loads(tags)))
    return Entry(number, (event_id or "")[:ID_CHARACTERS], key, own_tags, time_ms)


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
