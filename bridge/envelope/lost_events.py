"""The note in the parked topic that lists the events which an automatic re-anchoring found lost."""

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from bridge.errors import OperatorError

__all__ = ["MAX_LISTED", "LostEvent", "LostEvents"]

MAX_LISTED = 1_000
_MAX_LISTED_BYTES = 200_000
"""Keeps the note well below Kafka's default record size, whatever the length of the ids."""

_NOTE = "lost-events"


class LostEvent(NamedTuple):
    """An event that the topics hold and the journal has lost."""

    persistence_id: str
    sequence_nr: int


@dataclass(frozen=True, slots=True)
class LostEvents:
    """The loss that one re-anchoring has found.

    Attributes:
        at_ms: when it was found, in Unix ms.
        count: of all lost events.
        events: the first of them, by entity and sequence number.
    """

    at_ms: int
    count: int
    events: tuple[LostEvent, ...]

    @classmethod
    def of(cls, events: Iterable[LostEvent], at_ms: int) -> "LostEvents":
        """Count the events, and list as many as fit."""
        listed: list[LostEvent] = []
        count = size = 0
        for count, event in enumerate(events, start=1):
            if count <= MAX_LISTED and (size := size + len(json.dumps(event))) <= _MAX_LISTED_BYTES:
                listed.append(event)
        return cls(at_ms, count, tuple(listed))

    @classmethod
    def from_notes(cls, notes: Mapping[str, bytes]) -> "LostEvents | None":
        """Return the latest loss, or None without one; raises `OperatorError` if it is corrupt."""
        if _NOTE not in notes:
            return None
        try:
            found = json.loads(notes[_NOTE])
            events = tuple(LostEvent(**event) for event in found["events"])
            return cls(int(found["at_ms"]), int(found["count"]), events)
        except (ValueError, TypeError, KeyError) as e:
            raise OperatorError(
                f"the note {_NOTE} in the parked topic cannot be read ({e})",
                f"another producer wrote it; write a tombstone for the key note/{_NOTE}",
                code="state-unreadable",
            ) from e

    def notes(self) -> dict[str, bytes]:
        """Return the note, by its name."""
        return {_NOTE: json.dumps(self.as_json()).encode()}

    def as_json(self) -> dict[str, object]:
        """Return the keys that `bridge status`, the service port and the log show."""
        events = [event._asdict() for event in self.events]
        return {"at_ms": self.at_ms, "count": self.count, "events": events}
