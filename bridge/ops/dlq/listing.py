"""Read and format a journal's parked entities and dead letters."""

from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any

from bridge.admin.context import JournalContext
from bridge.admin.health.parked import summary_of
from bridge.admin.text import age, printable
from bridge.config import Config
from bridge.core.model.murmur2 import partition_of
from bridge.core.model.parking import ParkedEntity
from bridge.core.model.partition_history import PartitionHistory
from bridge.core.model.rows import persistence_id_bytes
from bridge.core.plurals import count_of
from bridge.kafka.consume.ranges import LogRecord
from bridge.kafka.consume.tail import read_partition
from bridge.records.dead_letters import PAYLOAD_HEADER, REASON_HEADER, SIZE_HEADER
from bridge.records.parked_codec import ParkedLedger

__all__ = [
    "dead_letter_json",
    "dead_letter_text",
    "dead_letters",
    "entity_name",
    "parked_json",
    "parked_text",
]


def dead_letters(
    config: Config, journal: str, entity: ParkedEntity
) -> Iterator[tuple[int, LogRecord]]:
    """Yield the sequence number and dead letter of each parked event of an entity.

    Events without a topic have no dead letter. This scans the entity's partition of the dead-letter
    topic, which may take a while.
    """
    context = JournalContext(config, journal)
    name = context.dead_letter_topic
    topic = context.topics.identities([name]).get(name)
    if topic is None:
        return
    key = persistence_id_bytes(entity.persistence_id)
    cursors = [stored.cursor for stored in context.cursors()]
    counts = sorted(PartitionHistory(topic, cursors).counts)
    for partition in dict.fromkeys(partition_of(key, count) for count in counts):
        for record in read_partition(context.brokers.settings, name, partition):
            number = _number(record) if record.key == key else None
            if number is not None and entity.holds(number):
                yield number, record


def entity_name(entity: ParkedEntity) -> str:
    """Format an entity's id and aggregate type for the terminal."""
    name, type_ = repr(printable(entity.persistence_id)), entity.aggregate_type
    return name if type_ is None else f"{name} ({printable(type_)})"


def parked_json(ledger: ParkedLedger) -> dict[str, Any]:
    """Return the ledger as JSON with stable keys."""
    return {
        "parked": [
            {
                "persistence_id": printable_id(entity.persistence_id),
                "aggregate_type": entity.aggregate_type and printable_id(entity.aggregate_type),
                "first": entity.first,
                "last": entity.last,
                "events": entity.count,
                "waiting": [list(run) for run in entity.waiting],
                "reason": entity.reason,
                "parked_at_ms": entity.parked_at_ms,
                "requested": entity.key in ledger.requests,
            }
            for entity in _oldest_first(ledger)
        ],
        "discarded": [
            {
                "persistence_id": printable_id(pid),
                "sequence_nr": number,
                "by": request.by,
                "note": request.note,
                "requested_at_ms": request.requested_at_ms,
            }
            for (pid, number), request in ledger.discarded.items()
        ],
    }


def parked_text(journal: str, ledger: ParkedLedger, now_ms: int) -> str:
    """Format the ledger for the terminal."""
    summary = summary_of(ledger)
    entities = count_of(summary.entities, "entity", "entities")
    events = count_of(summary.events, "event waits", "events wait")
    lines = [f"journal {journal}: {entities} parked, {events}"]
    for entity in _oldest_first(ledger):
        requested = ", release requested" if entity.key in ledger.requests else ""
        since = age((now_ms - entity.parked_at_ms) / 1000)
        counted = count_of(entity.count, "event")
        lines.append(
            f"  {entity_name(entity)}: {counted} from sequence number {entity.first}, parked "
            f"{since} ago{requested}"
        )
        lines.append(f"    {printable(entity.reason)}")
    for (pid, number), request in ledger.discarded.items():
        moment = datetime.fromtimestamp(request.requested_at_ms / 1000, UTC)
        note = f": {request.note}" if request.note else ""
        lines.append(
            f"  discarded {printable(pid)!r}/{number} by {printable(request.by)} at "
            f"{moment.isoformat(timespec='seconds')}{printable(note)}"
        )
    return "\n".join(lines)


def dead_letter_text(number: int, record: LogRecord, *, payload: bool) -> str:
    """Format a dead letter: reason, headers and, if requested, payload."""
    shown = {name: printable(value) for name, value in _shown_headers(record)}
    lines = [f"{number}: {shown.pop(REASON_HEADER, '')}"]
    lines += [f"  {name}: {value}" for name, value in shown.items()]
    if payload:
        lines.append(f"  {printable((record.value or b'').decode(errors='backslashreplace'))}")
    return "\n".join(lines)


def dead_letter_json(number: int, record: LogRecord, *, payload: bool) -> dict[str, Any]:
    """Return a dead letter as JSON with stable keys."""
    headers = dict(_shown_headers(record))
    found = {
        "sequence_nr": number,
        "reason": headers.pop(REASON_HEADER, None),
        "payload_bytes": int(headers.pop(SIZE_HEADER, "0")),
        "payload_kept": headers.pop(PAYLOAD_HEADER, None),
        "headers": headers,
    }
    if payload:
        found["payload"] = (record.value or b"").decode(errors="backslashreplace")
    return found


def printable_id(persistence_id: str) -> str:
    """Escape lone surrogates, so that the id can be printed and written as JSON."""
    return persistence_id.encode("utf-8", "backslashreplace").decode()


def _oldest_first(ledger: ParkedLedger) -> list[ParkedEntity]:
    return sorted(ledger.entities.values(), key=lambda entity: entity.parked_at_ms)


def _shown_headers(record: LogRecord) -> Iterator[tuple[str, str]]:
    for name, value in record.headers.items():
        if name not in ("ce_specversion", "ce_subject", "ce_partitionkey"):
            yield name, value.decode(errors="backslashreplace")


def _number(record: LogRecord) -> int | None:
    text = record.headers.get("ce_sequence", b"")
    return int(text) if text.isdigit() else None
