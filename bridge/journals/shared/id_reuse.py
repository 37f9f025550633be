"""Noticing that ids were handed out a second time while nobody was looking.

A table that is emptied or made anew begins its ids anew. While they are below the cursor, that
shows. Once as many rows were written as before it does not: the new ones up to the cursor would
never be published. So with each witness it is noted which events have the newest ids, and they are
compared later.

A sequence can be set back while rows with higher ids are there, too. So its last value is noted.

What cannot be known: that ids began anew after all noted events had been deleted, and had passed
the cursor by the next look.
"""

import json
from collections.abc import Sequence
from typing import Any, Protocol

from bridge.core.model.limits import STAND_IN_PREFIX
from bridge.errors import OperatorError, shortened
from bridge.journals.shared.row_mapper import usable_id
from bridge.journals.shared.witness import REANCHOR

__all__ = [
    "SENTINEL_KEY",
    "IdReuseDetector",
    "SentinelEvent",
    "SentinelStore",
    "require_same_event",
]

SENTINEL_KEY = "numbering"
"""Key of the note in `bridge_state`."""

_NOTED_EVENTS = 10
"""How many of the newest events are noted: some of them may be deleted until the next look."""

SentinelEvent = Sequence[Any]
"""Id, persistence id and sequence number of an event."""


class SentinelStore(Protocol):
    """The database, as far as notes need it."""

    def note(self) -> str | None:
        """What was noted last."""

    def write_note(self, note: str) -> None:
        """Put it in the place of the last one."""

    def newest_events(self, limit: int) -> Sequence[SentinelEvent]:
        """The events with the highest ids."""

    def handed_out(self) -> int | None:
        """The last id that the database gave; None where that is not known, or may go down."""

    def events_with(self, ids: Sequence[int]) -> Sequence[SentinelEvent]:
        """Those events with these ids that are there."""


class IdReuseDetector:
    """Compares ids with the last note, for one connection.

    Args:
        shown: the journal as errors name it.
        begun: whether the reader has taken rows by their ids. To one that begins, earlier notes
            mean nothing; it leaves them alone until it has committed a cursor and renews its
            witness, for the cursor of another reader may rest on them.
    """

    def __init__(self, shown: str, notes: SentinelStore, *, begun: bool) -> None:
        self._shown = shown
        self._notes = notes
        self._events: dict[int, list[Any]] = {}
        self._handed_out: int | None = None
        if begun and (note := notes.note()) is not None:
            self._remember(note)

    def check(self) -> None:
        """Make sure that the noted ids belong to the same events, as far as those are there.

        Raises:
            OperatorError: one belongs to another event, or ids have gone back.
        """
        if self._handed_out is not None:
            last = self._notes.handed_out()
            if last is not None and last < self._handed_out:
                raise _reused(
                    self._shown, f"ids go on behind {last}, and had come to {self._handed_out}"
                )
        if not self._events:
            return
        for found in self._notes.events_with(list(self._events)):
            require_same_event(self._shown, (found[0], *self._events[found[0]]), found)

    def renew(self) -> None:
        """Check, and note how things are now."""
        self.check()
        handed_out = self._notes.handed_out()
        events = [list(event) for event in self._notes.newest_events(_NOTED_EVENTS)]
        note = json.dumps({"handed_out": handed_out, "events": events})
        self._notes.write_note(note)
        self._remember(note)

    def _remember(self, note: str) -> None:
        found = json.loads(note)
        self._handed_out = found["handed_out"]
        self._events = {id_: event for id_, *event in found["events"]}


def require_same_event(shown: str, noted: SentinelEvent, found: SentinelEvent) -> None:
    """Raise `OperatorError` if an id now belongs to another event than the noted one."""
    (id_, old_pid, old_nr), (_, pid, nr) = noted, found
    # An operator may have corrected an unusable key.
    if (pid, nr) != (old_pid, old_nr) and _is_usable(old_pid):
        raise _reused(
            shown,
            f"id {id_} belongs to event {shortened(repr(pid))}/{nr} now, and belonged to "
            f"{shortened(repr(old_pid))}/{old_nr}",
        )


def _reused(shown: str, what: str) -> OperatorError:
    return OperatorError(
        f"journal {shown}: {what}",
        "the table was emptied or made anew, or its numbering was set back, and ids were "
        f"handed out again: events may lie below the cursor, unpublished; {REANCHOR}",
        code="ids-reused",
    )


def _is_usable(pid: object) -> bool:
    return isinstance(pid, str) and usable_id(pid) == pid and not pid.startswith(STAND_IN_PREFIX)
