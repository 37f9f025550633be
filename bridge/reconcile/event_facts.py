"""Extract from rows and records the evidence that `is_same_event` weighs."""

import re
from datetime import tzinfo

from bridge.core.compare.identity import IdKind, RecordFacts, RowFacts
from bridge.core.model.rows import JournalRow
from bridge.journals.trigger.repeated_rows import UUID
from bridge.layouts.zones import offset_ms
from bridge.reconcile.topics import TopicRecord
from bridge.records.cut_over import event_id_digest
from bridge.records.digest import row_digests

__all__ = ["event_id_facts", "event_id_fields", "numbered_facts", "record_facts", "with_content"]

_UUID = re.compile(UUID)


def numbered_facts(row: JournalRow) -> RowFacts:
    """Return the facts of a row whose sequence number is that of its records, without content."""
    return RowFacts(IdKind.SEQUENCE_NUMBER, row.sequence_nr)


def event_id_facts(event_id: str | None) -> RowFacts:
    """Return the facts of a row that has this event id, without content."""
    digest, is_uuid = event_id_fields(event_id)
    return RowFacts(IdKind.UUID if is_uuid else IdKind.COUNTER, digest)


def event_id_fields(event_id: str | None) -> tuple[int | None, int]:
    """Return an event id's digest, and 1 if it is a UUID."""
    if not event_id:
        return None, 0
    return event_id_digest(event_id.encode(errors="replace")), 1 if _UUID.match(event_id) else 0


def with_content(
    facts: RowFacts, row: JournalRow, time_ms: int | None, zone: tzinfo | None
) -> RowFacts:
    """Add the row's payload, type and time.

    Args:
        time_ms: None if the row only has the time at which it was read.
        zone: see `columns.timezone`.
    """
    shift_ms = 0 if time_ms is None else offset_ms(zone, time_ms)
    return RowFacts(facts.id_kind, facts.id, *row_digests(row), time_ms, shift_ms)


def record_facts(record: TopicRecord) -> RecordFacts:
    """Return the facts of a relay's record, with its sequence number as the id."""
    return RecordFacts(record.sequence_nr, *record.parts or ())
