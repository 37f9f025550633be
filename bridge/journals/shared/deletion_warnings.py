"""What to say of a journal whose owner deletes old events, where there is no copy of them."""

from bridge.journals.ports.findings import Finding, warning

__all__ = ["LOOKED_AT", "compacted"]

LOOKED_AT = 100
"""Entities whose first event is looked at."""


_HINT = "let it delete published events only: `bridge status` tells how far the relay is"


def compacted(shown: str, evidence: str, hint: str = _HINT) -> Finding:
    """The warning about a journal that is read in its own table.

    Args:
        evidence: what shows that events were deleted.
        hint: what to do about it.
    """
    return warning(
        f"{shown} is compacted ({evidence}): an event that is deleted before it was relayed is "
        "lost, and nobody notices",
        hint,
    )
