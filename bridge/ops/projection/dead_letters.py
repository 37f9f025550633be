"""`bridge projection dlq`: select and format a projection's dead letters."""

from collections.abc import Iterator, Sequence
from dataclasses import asdict
from typing import Any

from bridge.admin.text import age, printable
from bridge.core.plurals import count_of
from bridge.errors import ConfigError
from bridge.projections.hints import command
from bridge.projections.stores.control import SkippedEvent, WaitingEntity
from bridge.records.inbound import Event

__all__ = ["dead_letter_lines", "dead_letters_json", "event_name", "select_entities"]


def select_entities(
    projection: str,
    waiting: Sequence[WaitingEntity],
    persistence_id: str | None,
    journal: str | None,
) -> list[WaitingEntity]:
    """Return the entities with this id and journal. Raises ConfigError if an id selects none."""
    found = [
        entity
        for entity in waiting
        if persistence_id in (None, entity.first.event.persistence_id)
        and journal in (None, entity.first.event.journal)
    ]
    if persistence_id is not None and not found:
        raise ConfigError(
            f"entity {persistence_id!r} has no dead letters",
            f"see {command('dlq list', projection)}",
        )
    return found


def dead_letters_json(
    waiting: Sequence[WaitingEntity], skipped: Sequence[SkippedEvent]
) -> dict[str, Any]:
    """Return the waiting entities and the audit records as JSON with stable keys."""
    fields = ("journal", "persistence_id", "sequence_nr", "type", "topic", "partition", "offset")
    return {
        "waiting": [
            {name: getattr(first.event, name) for name in fields}
            | {"events": events, "error": first.error, "at_ms": first.at_ms}
            for first, events in waiting
        ],
        "skipped": [asdict(skip) for skip in skipped],
    }


def dead_letter_lines(
    waiting: Sequence[WaitingEntity], skipped: Sequence[SkippedEvent], now_ms: int
) -> Iterator[str]:
    """Format the waiting entities and the audit records."""
    letters = sum(entity.events for entity in waiting)
    entities = count_of(len(waiting), "entity waits", "entities wait")
    yield f"{entities}, with {count_of(letters, 'dead letter')}"
    for first, events in waiting:
        since = age((now_ms - first.at_ms) / 1000)
        counted = count_of(events - 1, "later event")
        yield f"  {event_name(first.event)} and {counted}, since {since} ago"
        yield printable(f"    {first.error or 'it has not been tried yet'}")
    for skip in skipped:
        what = f"{skip.topic}[{skip.partition}] offset {skip.offset}"
        if skip.persistence_id is not None:
            what = f"{skip.persistence_id!r}/{skip.sequence_nr} ({what})"
        done = "skipped" if skip.action == "skip" else "discarded"
        note = f": {skip.note}" if skip.note else ""
        yield printable(
            f"{done} {what} {age((now_ms - skip.at_ms) / 1000)} ago, by {skip.by}{note}"
        )


def event_name(event: Event) -> str:
    """Format an event's identity and type for the terminal."""
    return printable(f"{event.persistence_id!r}/{event.sequence_nr} ({event.type})")
