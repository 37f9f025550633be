"""Give events that will be parked their original rows, and read their copies for a release."""

from collections.abc import Callable, Iterator, Mapping, Sequence, Set
from itertools import chain, groupby

from bridge.core.model.parking import ParkedEntity
from bridge.core.model.rows import JournalRow, Original, UnreadableRow, original_of, with_original
from bridge.core.model.sharding import Shard
from bridge.core.relay.batching import Encoded, EncodedRow
from bridge.core.relay.effects import ReadParked
from bridge.errors import OperatorError
from bridge.records.outbound import OutboundRecord
from bridge.relay.shard.ports import EventCopies

__all__ = ["copied_page", "with_originals", "within_shard"]

_COPIED_PAGE_BYTES = 8_388_608
_COPIED_ROW_BYTES = 1_000
"""Counted for a copied event in addition to its payload and its original."""

_Rows = Sequence[Encoded[OutboundRecord]]


def with_originals(
    rows: _Rows, parked: Set[str], fetch: Callable[[Sequence[JournalRow]], Mapping[int, Original]]
) -> _Rows:
    """Return a page in which each event that may be parked has its original.

    Args:
        parked: the persistence ids that were parked before this page.
    """
    ids = {row.persistence_id for row in rows if isinstance(row, EncodedRow) and row.problem}
    if not (ids := ids.union(parked)):
        return rows
    page = [part for encoded in rows for part in _singled_out(encoded, ids)]
    sources = {
        at: row.source
        for at, row in enumerate(page)
        if isinstance(row, EncodedRow) and row.source and row.persistence_id in ids
    }
    originals = fetch(list(sources.values())) if sources else {}
    return [
        _with_original(row, sources[at], originals.get(row.sequence_nr))
        if at in sources and isinstance(row, EncodedRow)
        else row
        for at, row in enumerate(page)
    ]


def _singled_out(
    encoded: Encoded[OutboundRecord], ids: Set[str]
) -> Iterator[Encoded[OutboundRecord]]:
    """Cut the rows of some entities out of a block."""
    if isinstance(encoded, EncodedRow):
        yield encoded
        return
    start = 0
    for is_single, run in groupby(map(ids.__contains__, encoded.rows.persistence_ids)):
        end = start + len(list(run))
        yield from encoded[start:end] if is_single else [encoded[start:end]]
        start = end


def _with_original(
    row: EncodedRow[OutboundRecord], source: JournalRow, original: Original | None
) -> EncodedRow[OutboundRecord]:
    if original and row.problem and isinstance(source, UnreadableRow) and source.is_partial:
        row = row._replace(problem=f"{row.problem}, which may lack that value: keep its row")
    return row._replace(source=with_original(source, original))


def within_shard(row: JournalRow, shard: Shard) -> JournalRow:
    """Mark an event as unsendable if `columns` has given it a key of another shard."""
    if isinstance(row, UnreadableRow) or shard.owns(row.persistence_id):
        return row
    why = "its key now belongs to another shard; reshard the journal to one shard to replay it"
    return UnreadableRow.of(row, why)


def copied_page(copies: EventCopies, effect: ReadParked) -> tuple[list[JournalRow], bool]:
    """Return a page of an entity's waiting events from their copies, and whether more follow."""
    entity = effect.entity
    waiting: dict[int, JournalRow] = {}
    room = _COPIED_PAGE_BYTES
    for row in chain(copies.events(entity.persistence_id, entity.first), effect.uncommitted):
        if entity.holds(row.sequence_nr):
            waiting[row.sequence_nr] = row
            # A payload that the copy lacks will be fetched from the table.
            size = row.payload_bytes if isinstance(row, UnreadableRow) else len(row.payload or b"")
            room -= size + _COPIED_ROW_BYTES
            room -= len(str(original_of(row) or ""))
            if room < 0:
                break
    page: list[JournalRow] = []
    rest: ParkedEntity | None = entity
    while rest is not None and rest.first in waiting:
        page.append(waiting[rest.first])
        rest = rest.without_first()
    if not page:
        event = f"{entity.persistence_id!r}/{entity.first}"
        raise OperatorError(
            f"the dead-letter topic has lost the only copy of event {event}", code="state-lost"
        )
    return page, rest is not None
