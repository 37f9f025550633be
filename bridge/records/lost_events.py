"""The notes in the parked topic that list, report and acknowledge lost events."""

import json
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple

from bridge.core.model.losses import LossCause, Losses
from bridge.errors import OperatorError

__all__ = [
    "MAX_LISTED",
    "LostEvent",
    "LostEvents",
    "acknowledgement_notes",
    "given_up_note",
    "is_acknowledged",
    "noted_losses",
]

MAX_LISTED = 1_000
_MAX_LISTED_BYTES = 200_000
"""Keeps the note well below Kafka's default record size, whatever the length of the ids."""

_NOTE = "lost-events"

_GIVEN_UP: Final = "given-up"
_ACKNOWLEDGED: Final = "acknowledged"


class LostEvent(NamedTuple):
    """An event that the topics hold and the journal has lost."""

    persistence_id: str
    sequence_nr: int


@dataclass(frozen=True, slots=True)
class LostEvents:
    """The loss that one automatic re-anchoring has found.

    Attributes:
        at_ms: when it was found, in Unix ms.
        count: of all lost events.
        events: the first of them, by entity and sequence number.
    """

    at_ms: int
    count: int
    events: tuple[LostEvent, ...]

    @classmethod
    def of(cls, events: Iterable[LostEvent], at_ms: int) -> LostEvents:
        """Count the events, and list as many as fit."""
        listed: list[LostEvent] = []
        count = size = 0
        for count, event in enumerate(events, start=1):
            if count <= MAX_LISTED and (size := size + len(json.dumps(event))) <= _MAX_LISTED_BYTES:
                listed.append(event)
        return cls(at_ms, count, tuple(listed))

    @classmethod
    def from_notes(cls, notes: Mapping[str, bytes]) -> LostEvents | None:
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


def given_up_note(cause: LossCause, at_ms: int, shard: int = 0) -> dict[str, bytes]:
    """Return a note for the shard's partition of the parked topic, by its name.

    It replaces the shard's earlier note of that cause.
    """
    name = _GIVEN_UP if cause is LossCause.REANCHOR else f"{_GIVEN_UP}/{cause.key}/{shard}"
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
        is_own = name == _GIVEN_UP and cause is LossCause.REANCHOR
        if (is_own or name.startswith(f"{_GIVEN_UP}/{cause.key}/")) and value.isdigit():
            yield int(value)
