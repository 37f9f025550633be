"""The totals of a journal's parked events."""

from dataclasses import dataclass

from bridge.records.parked_codec import ParkedLedger

__all__ = ["ParkedSummary", "summary_of"]


@dataclass(frozen=True, slots=True)
class ParkedSummary:
    """Totals of a journal's parked events.

    Attributes:
        oldest_ms: when the oldest entity was parked; None if nothing is parked.
        requested: entities with a pending release request.
    """

    entities: int
    events: int
    oldest_ms: int | None
    requested: int


def summary_of(ledger: ParkedLedger) -> ParkedSummary:
    """Return the totals of a ledger."""
    entities = ledger.entities.values()
    return ParkedSummary(
        entities=len(entities),
        events=sum(entity.count for entity in entities),
        oldest_ms=min((entity.parked_at_ms for entity in entities), default=None),
        requested=len(ledger.requests.keys() & ledger.entities.keys()),
    )
