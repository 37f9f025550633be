"""Park the rows of one table of many whose columns do not fit the layout.

They all wait as one entity, which is named after the table: their keys may be unreadable, and one
tenant must not use up the limit of parked entities.
"""

import json
from collections.abc import Sequence
from itertools import compress, takewhile
from operator import attrgetter

from bridge.core.model.limits import STAND_IN_PREFIX
from bridge.core.model.rows import JournalRow, UnreadableRow
from bridge.journals.postgres.wal.stream.conversion import UnfitRowsError, WalRowConverter
from bridge.journals.postgres.wal.stream.decoding import Decoder, table_name
from bridge.journals.postgres.wal.stream.rows import WalRow, WalRows

__all__ = ["rows_of_members"]


def rows_of_members(
    converter: WalRowConverter, decoder: Decoder, found: Sequence[WalRow]
) -> tuple[Sequence[JournalRow], int]:
    """Return what `WalRowConverter.rows` does, with an unreadable event for each unfit row."""
    rows = WalRows.of(found)
    is_complete = [not isinstance(plan.types, str) for plan in rows.plans]
    if all(is_complete):
        return _converted(converter, decoder, rows)
    found = list(rows)
    complete = list(compress(found, is_complete))
    events, taken = _converted(converter, decoder, complete) if complete else ([], 0)
    count = len(found) if taken == len(complete) else found.index(complete[taken])
    unfit = [_unfit(decoder, row, row.types) for row in found[:count] if isinstance(row.types, str)]
    return sorted([*events, *unfit], key=attrgetter("place")), count


def _converted(
    converter: WalRowConverter, decoder: Decoder, rows: Sequence[WalRow]
) -> tuple[Sequence[JournalRow], int]:
    try:
        return converter.rows(rows)
    except UnfitRowsError as e:
        problem = e.problem
    relation = rows[0].relation
    first = list(takewhile(lambda row: row.relation == relation, rows))
    if len(first) < len(rows):  # the cause may be in another table
        return _converted(converter, decoder, first)
    return [_unfit(decoder, row, problem) for row in rows], len(rows)


def _unfit(decoder: Decoder, row: WalRow, problem: str) -> JournalRow:
    """Return the row's stand-in, whose payload shows its columns to `bridge dlq show`."""
    whole, relation, payload = decoder.whole(row), row.relation, None
    if relation is None:
        raise ValueError("a journal of many tables has no messages")
    if whole is not None:
        pairs = zip(relation.columns, whole.values, strict=True)
        named = (pair for at, pair in enumerate(pairs) if at not in whole.omitted)
        payload = json.dumps({_shown(name): _shown(value) for (name, _), value in named}).encode()
    pid = f"{STAND_IN_PREFIX}{table_name(relation)}"
    event = JournalRow(pid, 0, payload, (), row.committed_ms, None, None, (), row.sort_key)
    if whole is None:
        problem += ", and the row exceeds relay.max_payload_bytes"
    unfit = UnreadableRow.of(event, problem, tags_known=False)
    unfit.is_partial = whole is None
    return unfit


def _shown(value: bytes | None) -> str | None:
    return None if value is None else value.decode(errors="backslashreplace")
