"""Find the events of an outbox table by the ids of their rows, for `wait_for`.

bridge numbers these events itself, so an application knows only the id. Ids are not in commit
order, so each one is remembered, as an entry among the late events. That set is written with the
batch, expires with the heads, and is emptied by a reset. The entries' keys begin with a byte that
UTF-8 lacks, so none is an entity's.
"""

from collections.abc import Container, Sequence
from hashlib import blake2b
from typing import Final

from bridge.core.projection.offsets import EntityKey, IncomingEvent, PartitionOwnership
from bridge.records.inbound import Event
from bridge.records.subscription import JournalTraits

__all__ = [
    "OUTBOX_MARKS",
    "earlier_mark",
    "has_reached",
    "lacks_ids",
    "mark_of",
    "row_entries",
    "row_key",
]

_PREFIX: Final = b"\xff"

OUTBOX_MARKS: Final = (_PREFIX + b"ids", _PREFIX + b"no ids", _PREFIX + b"earlier")
"""Say that a topic's events come from an outbox table, and whether they carry their rows' ids."""

_WITH_IDS, _WITHOUT_IDS, _EARLIER = OUTBOX_MARKS

_UUID_LENGTHS: Final = (32, 36)

_LOG_NUMBERS: Final = 10**15
"""The numbers of an outbox table that is read from the log are higher than this."""


def row_key(entity: bytes, row_id: str) -> bytes:
    """Return the key of a row's entry. A UUID may be in either case, and may lack its dashes."""
    if len(row_id) in _UUID_LENGTHS:
        row_id = row_id.replace("-", "").lower()
    return _PREFIX + blake2b(b"%b\xff%b" % (entity, row_id.encode()), digest_size=16).digest()


def row_entries(events: Sequence[Event], journal: JournalTraits) -> list[IncomingEvent]:
    """Return what to remember of one partition's events, if bridge has numbered them."""
    if not journal.is_outbox:
        return []
    entries, marks = [], {}
    for event in events:
        row_id = event.metadata.get(journal.id_header)
        if row_id:
            key = EntityKey(event.source, row_key(event.persistence_id.encode(), row_id))
            entries.append(IncomingEvent(key, event.sequence_nr, True, event.offset))
        marks[event.source, mark_of(row_id)] = event
    # Each partition has a mark of its own, so that no batch waits for another's lock on it.
    for mark, last in marks.items():
        entries.append(IncomingEvent(EntityKey(*mark), last.partition, True, last.offset))
    return entries


def mark_of(row_id: str | None) -> bytes:
    """Return the one of the `OUTBOX_MARKS` that an event with this id leaves."""
    return _WITH_IDS if row_id else _WITHOUT_IDS


def earlier_mark(claim: PartitionOwnership, journal: JournalTraits) -> IncomingEvent | None:
    """Return the mark for an outbox table's events that an earlier release may have applied."""
    if not journal.is_outbox or claim.next_offset == 0:
        return None
    key = EntityKey(journal.source, _EARLIER)
    return IncomingEvent(key, claim.key.partition, True, claim.next_offset - 1)


def lacks_ids(marks: Container[bytes]) -> bool:
    """Return whether records were applied, and none has had the id of its row."""
    return _WITHOUT_IDS in marks and _WITH_IDS not in marks


def has_reached(head: int | None, wanted: int | str) -> bool:
    """Return whether an entity's last number proves that the wanted event is applied.

    A log's number proves nothing about a small one, which is a row's id. That matters until a topic
    has one of the `OUTBOX_MARKS`.
    """
    if head is None or isinstance(wanted, str):
        return False
    return head >= wanted and not head > _LOG_NUMBERS > wanted
