"""Detect that row ids were allocated a second time while no relay was running.

A table that is truncated or recreated restarts its ids. That is obvious while they are below the
cursor, but not after as many rows have been written as before: the new rows up to the cursor would
never be published. So with each witness the relay stores which events have the newest ids, the
sentinels, and compares them later. It also stores the sequence's last value, because a sequence can
be reset while rows with higher ids exist.

One case is undetectable: all sentinels were deleted, the ids restarted, and they passed the cursor
before the next check.
"""

import json
from collections.abc import Sequence
from typing import Any, Protocol

from bridge.core.model.limits import STAND_IN_PREFIX
from bridge.errors import OperatorError, shortened
from bridge.journals.shared.restores.witness import REANCHOR
from bridge.journals.shared.rows.mapper import usable_id

__all__ = [
    "SENTINEL_KEY",
    "IdReuseDetector",
    "SentinelEvent",
    "SentinelStore",
    "require_same_event",
]

SENTINEL_KEY = "numbering"
"""Key of the sentinels in `bridge_state`."""

_SENTINELS = 10
"""How many sentinels are stored; the application may delete some before the next check."""

SentinelEvent = Sequence[Any]
"""Id, persistence id and sequence number of an event."""


class SentinelStore(Protocol):
    """The queries that `IdReuseDetector` needs."""

    def note(self) -> str | None:
        """Return the stored sentinels."""

    def write_note(self, note: str) -> None:
        """Replace the stored sentinels."""

    def newest_events(self, limit: int) -> Sequence[SentinelEvent]:
        """Return the events with the highest ids."""

    def handed_out(self) -> int | None:
        """Return the last allocated id; None if it is unknown, or may legitimately decrease."""

    def events_with(self, ids: Sequence[int]) -> Sequence[SentinelEvent]:
        """Return the existing events with these ids."""


class IdReuseDetector:
    """Compares a table with the stored sentinels; valid for one connection.

    Args:
        display_name: the journal's name in messages.
        begun: whether the reader has already read rows by id. A new reader ignores earlier
            sentinels, but does not overwrite them until it has committed a cursor and renews its
            witness: another reader's cursor may depend on them.
    """

    def __init__(self, display_name: str, notes: SentinelStore, *, begun: bool) -> None:
        self._display_name = display_name
        self._notes = notes
        self._events: dict[int, list[Any]] = {}
        self._handed_out: int | None = None
        if begun and (note := notes.note()) is not None:
            self._remember(note)

    def check(self) -> None:
        """Raise `OperatorError` if a sentinel's id has another event, or the ids went back."""
        if self._handed_out is not None:
            last = self._notes.handed_out()
            if last is not None and last < self._handed_out:
                raise _reused(
                    self._display_name,
                    f"ids continue after {last}, but had reached {self._handed_out}",
                )
        if not self._events:
            return
        for found in self._notes.events_with(list(self._events)):
            require_same_event(self._display_name, (found[0], *self._events[found[0]]), found)

    def renew(self) -> None:
        """Check, and store the current sentinels."""
        self.check()
        handed_out = self._notes.handed_out()
        events = [list(event) for event in self._notes.newest_events(_SENTINELS)]
        note = json.dumps({"handed_out": handed_out, "events": events})
        self._notes.write_note(note)
        self._remember(note)

    def _remember(self, note: str) -> None:
        found = json.loads(note)
        self._handed_out = found["handed_out"]
        self._events = {id_: event for id_, *event in found["events"]}


def require_same_event(display_name: str, noted: SentinelEvent, found: SentinelEvent) -> None:
    """Raise `OperatorError` if a sentinel's id now belongs to another event."""
    (id_, old_pid, old_nr), (_, pid, nr) = noted, found
    # An operator may have corrected an unusable key.
    if (pid, nr) != (old_pid, old_nr) and _is_usable(old_pid):
        raise _reused(
            display_name,
            f"id {id_} belongs to event {shortened(repr(pid))}/{nr} now, and belonged to "
            f"{shortened(repr(old_pid))}/{old_nr}",
        )


def _reused(display_name: str, what: str) -> OperatorError:
    return OperatorError(
        f"journal {display_name}: {what}",
        "the table was truncated or recreated, or its sequence was reset, and ids were "
        f"reused: unpublished events may lie below the cursor; {REANCHOR}",
        code="ids-reused",
    )


def _is_usable(pid: object) -> bool:
    return isinstance(pid, str) and usable_id(pid) == pid and not pid.startswith(STAND_IN_PREFIX)
