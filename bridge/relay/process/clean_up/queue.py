"""Reads the clean-up's queue: finds the rows of its entries, and puts back those that stay."""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any

from bridge.core.clean_up import OldRow
from bridge.core.clean_up_queue import Bundle, Entries, Entry
from bridge.journals.ports.outbox_table import OutboxTable

__all__ = ["DueEntries", "Identity", "put_back", "search", "take_due"]

DUE_ENTRIES = 20_000
"""Bounds the memory of a round, at some 25 MB: about what publishing a backlog has just freed."""

_PAGE_BUNDLES = 25

Identity = tuple[str, tuple[str, ...]]
"""The key and the tags that an entry shares with its rows."""


@dataclass(slots=True)
class DueEntries:
    """The bundles of one round.

    Attributes:
        rows: those of the entries, each with its numbers; some may be too young.
        without_row: the identities for which no row was found.
        tried: the identities that an earlier round has put back, or whose rows it has removed.
    """

    bundles: list[Bundle] = field(default_factory=list)
    entries: defaultdict[Identity, list[Entry]] = field(default_factory=lambda: defaultdict(list))
    rows: list[OldRow] = field(default_factory=list)
    without_row: set[Identity] = field(default_factory=set)
    tried: set[Identity] = field(default_factory=set)


def take_due(table: OutboxTable, swept: Collection[Identity] = ()) -> DueEntries:
    """Read the first due bundles, and look up their rows.

    Args:
        swept: the rows that a sweep has deleted or marked before their entries were read. Under
            load those are many, and a second try would keep their entries for minutes.
    """
    due = DueEntries(tried=set(swept))
    for bundle in _bundles(table, only_due=True):
        entries, is_retry = bundle.decode()
        due.bundles.append(bundle)
        for entry in entries:
            due.entries[entry.key, entry.tags].append(entry)
        if is_retry:
            due.tried.update((entry.key, entry.tags) for entry in entries)
        if len(due.entries) >= DUE_ENTRIES:
            break
    event_ids = dict.fromkeys(entries[0].event_id for entries in due.entries.values())
    due.without_row = set(due.entries)
    for row in table.rows_with_ids(list(event_ids)):
        if entries_of_row := due.entries.get(identity := (row.key, row.tags)):
            due.without_row.discard(identity)
            due.rows.append(row.with_numbers(tuple([entry.number for entry in entries_of_row])))
    return due


def put_back(
    table: OutboxTable, due: DueEntries, done: Collection[tuple[Any, ...]], retry_time_ms: int
) -> None:
    """Remove a round's bundles, and append the entries that are still needed.

    An entry without a row gets a second try: a commit is in the log before other sessions see it.

    Args:
        done: the locations of the rows that the round has deleted or marked.
        retry_time_ms: the earliest time for the new bundles.
    """
    times_ms = dict.fromkeys(due.without_row - due.tried, retry_time_ms)
    for row in due.rows:
        if row.location not in done:
            times_ms[row.key, row.tags] = max(row.time_ms, retry_time_ms)
    # Young rows get bundles of their own, so that they do not delay the others.
    again: list[Entry] = []
    young: list[Entry] = []
    for identity, time_ms in sorted(times_ms.items()):
        entries = (entry._replace(time_ms=time_ms) for entry in due.entries[identity])
        (again if time_ms == retry_time_ms else young).extend(dict.fromkeys(entries))
    kept = [bundle for part in (again, young) for bundle in Entries.of(part).bundles(is_retry=True)]
    table.enqueue(kept)
    table.dequeue([bundle for bundle in due.bundles if bundle not in kept])


def search(
    table: OutboxTable, rows: Sequence[OldRow], is_settled: Callable[[OldRow], bool]
) -> list[OldRow]:
    """Return the rows with the numbers of their entries, whether those are due or not.

    An entry is not due if a row's time was changed, or if a round has put it back. The search ends
    when `is_settled` holds for all rows; usually that is after the first bundles.
    """
    found = list(rows)
    wanted = defaultdict[Identity, list[int]](list)
    for at, row in enumerate(rows):
        wanted[row.key, row.tags].append(at)
    numbers = defaultdict[Identity, set[int]](set)
    for entry in _entries(_bundles(table, only_due=False)):
        if (identity := (entry.key, entry.tags)) not in wanted:
            continue
        numbers[identity].add(entry.number)
        for at in wanted[identity]:
            found[at] = rows[at].with_numbers(tuple(numbers[identity]))
        if all(is_settled(found[at]) for at in wanted[identity]):
            del wanted[identity]
            if not wanted:
                break
    return found


def _entries(bundles: Iterable[Bundle]) -> Iterator[Entry]:
    for bundle in bundles:
        entries, _ = bundle.decode()
        yield from entries


def _bundles(table: OutboxTable, *, only_due: bool) -> Iterator[Bundle]:
    page = table.bundles(None, _PAGE_BUNDLES, only_due=only_due)
    yield from page
    while len(page) == _PAGE_BUNDLES:
        page = table.bundles(page[-1], _PAGE_BUNDLES, only_due=only_due)
        yield from page
