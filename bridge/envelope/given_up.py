"""The notes in the parked topic that report lost events, and those that acknowledge them."""

from collections.abc import Iterator, Mapping
from typing import Final

from bridge.core.model.losses import LossCause, Losses

__all__ = ["acknowledgement_notes", "given_up_note", "is_acknowledged", "noted_losses"]

_NOTE: Final = "given-up"
_ACKNOWLEDGED: Final = "acknowledged"


def given_up_note(cause: LossCause, at_ms: int, shard: int = 0) -> dict[str, bytes]:
    """Return a note for the shard's partition of the parked topic, by its name.

    It replaces the shard's earlier note of that cause.
    """
    name = _NOTE if cause is LossCause.REANCHOR else f"{_NOTE}/{cause.key}/{shard}"
    return {name: b"%d" % at_ms}


def noted_losses(notes: Mapping[str, bytes]) -> dict[LossCause, int]:
    """Return the `Losses` in the notes of all shards."""
    return {cause: max(times) for cause in LossCause if (times := list(_times(cause, notes)))}


def acknowledgement_notes(losses: Losses) -> dict[str, bytes]:
    """Return notes by name. They hold the reports' own times, so a later report stays open."""
    return {f"{_ACKNOWLEDGED}/{cause.key}": b"%d" % (at_ms or 0) for cause, at_ms in losses.items()}


def is_acknowledged(cause: LossCause, at_ms: int | None, notes: Mapping[str, bytes]) -> bool:
    """Return whether a note acknowledges the report of that time."""
    until = notes.get(f"{_ACKNOWLEDGED}/{cause.key}", b"")
    return until.isdigit() and (at_ms or 0) <= int(until)


def _times(cause: LossCause, notes: Mapping[str, bytes]) -> Iterator[int]:
    for name, value in notes.items():
        is_own = name == _NOTE and cause is LossCause.REANCHOR
        if (is_own or name.startswith(f"{_NOTE}/{cause.key}/")) and value.isdigit():
            yield int(value)
