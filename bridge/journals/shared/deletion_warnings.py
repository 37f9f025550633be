"""The warning for a journal without an outbox whose application deletes old events."""

from bridge.journals.ports.findings import Finding, warning

__all__ = ["SAMPLED_ENTITIES", "compacted"]

SAMPLED_ENTITIES = 100
"""Entities that are sampled for a missing first event."""


_HINT = "delete only published events: `bridge status` shows how far the relay is"


def compacted(display_name: str, evidence: str, hint: str = _HINT) -> Finding:
    """Return the warning; `evidence` says what shows that events were deleted."""
    return warning(
        f"{display_name} is compacted ({evidence}): an event that is deleted before it was relayed "
        "is lost undetected",
        hint,
    )
