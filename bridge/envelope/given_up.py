"""The note in the parked topic that a re-anchoring may have given up unpublished events."""

from collections.abc import Mapping
from typing import Final

__all__ = ["given_up_at_ms", "given_up_note"]

_NOTE: Final = "given-up"


def given_up_note(at_ms: int) -> dict[str, bytes]:
    """Return the note, by its name. It replaces that of an earlier re-anchoring."""
    return {_NOTE: b"%d" % at_ms}


def given_up_at_ms(notes: Mapping[str, bytes]) -> int | None:
    """Return the time of the latest such re-anchoring, in Unix ms; None if there was none."""
    noted = notes.get(_NOTE, b"")
    return int(noted) if noted.isdigit() else None
