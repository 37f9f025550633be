"""The entries of the clean-up's queue, and their stored form (decision 170).

An entry says that the relay has read an event from the log, and under which sequence number. It is
no proof by itself: `bridge.core.clean_up.DeletionProof` judges that number. So an entry does no
harm if it is written twice, or for an event that was parked or filtered out.
"""

import json
from bisect import bisect_right
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from hashlib import sha256
from itertools import chain, repeat
from operator import sub
from typing import Any, Final, NamedTuple, Self

from bridge.core.model.gtids import GtidState
from bridge.core.model.positions import BinlogPosition, WalPosition

__all__ = [
    "BUNDLE_ENTRIES",
    "ID_CHARACTERS",
    "Bundle",
    "Entries",
    "Entry",
    "PendingEntries",
    "QueuedPosition",
]

BUNDLE_ENTRIES: Final = 2_000
"""Keeps a bundle at some 200 kB, which fits in any statement."""

ID_CHARACTERS: Final = 100
"""An entry has only the start of a longer event id. Its digest covers all of it."""


class Entry(NamedTuple):
    """One event in the queue; it stands for the rows that have its key and its tags.

    Attributes:
        event_id: finds those rows by an index.
        key: see `OldRow`.
        time_ms: the event's time; after decoding, that of its bundle.
    """

    number: int
    event_id: str
    key: str
    tags: tuple[str, ...]
    time_ms: int


_new_entry: Callable[[tuple[object, ...]], Entry] = partial(tuple.__new__, Entry)
"""Twice as fast as a named tuple's own constructor."""


class Bundle(NamedTuple):
    """One row of `bridge_queue`. The keys of its JSON are a stored format.

    Attributes:
        time_ms: it is due when a row of this time is old enough.
        id: a digest of `text`, so that writing it again changes nothing.
    """

    time_ms: int
    id: str
    text: str

    def decode(self) -> tuple[list[Entry], bool]:
        """Return the entries, and whether an earlier round has put them back."""
        found = json.loads(self.text)
        numbers = map(found["first"].__add__, found["offsets"])
        shared: dict[tuple[str, ...], tuple[str, ...]] = {}  # a bundle has few distinct ones
        tags = [shared.setdefault(own, own) for own in map(tuple, found["tags"])]
        columns = numbers, found["ids"], found["keys"], tags
        entries = map(_new_entry, zip(*columns, repeat(self.time_ms), strict=False))
        return list(entries), found["retry"]


@dataclass(frozen=True, slots=True)
class Entries:
    """Entries by column, so that a backlog needs no object for each event."""

    numbers: Sequence[int] = ()
    event_ids: Sequence[str] = ()
    keys: Sequence[str] = ()
    tags: Sequence[tuple[str, ...]] = ()
    times_ms: Sequence[int] = ()

    @classmethod
    def of(cls, entries: Iterable[Entry]) -> Self:
        """Return entries in the order of their times, so that each bundle is due at once."""
        return cls(*zip(*sorted(entries, key=lambda entry: entry.time_ms), strict=True))

    @classmethod
    def joined(cls, parts: Iterable[Entries]) -> Self:
        """Return the entries of several parts, in order."""
        by_column = zip(*(part.columns for part in parts), strict=True)
        columns: list[Any] = [list(chain.from_iterable(column)) for column in by_column]
        return cls(*columns)

    @property
    def columns(self) -> tuple[Sequence[Any], ...]:
        """In the order of an entry's fields."""
        return self.numbers, self.event_ids, self.keys, self.tags, self.times_ms

    def __len__(self) -> int:
        return len(self.numbers)

    def __getitem__(self, at: slice) -> Entries:
        return Entries(*(column[at] for column in self.columns))

    def between(self, after: int, last: int) -> Entries:
        """Return the entries whose numbers are above `after`, up to `last`; they must ascend."""
        return self[bisect_right(self.numbers, after) : bisect_right(self.numbers, last)]

    def bundles(self, latest_ms: int | None = None, *, is_retry: bool = False) -> Iterator[Bundle]:
        """Encode the entries.

        Args:
            latest_ms: limits a bundle's time, so that a row from the future delays no other.
        """
        for at in range(0, len(self), BUNDLE_ENTRIES):
            part = self[at : at + BUNDLE_ENTRIES]
            first = part.numbers[0]
            fields = {
                "first": first,
                "offsets": list(map(sub, part.numbers, repeat(first), strict=False)),
                "ids": part.event_ids,
                "keys": part.keys,
                "tags": part.tags,
                "retry": is_retry,
            }
            text = json.dumps(fields, separators=(",", ":"), check_circular=False)
            time_ms = max(part.times_ms)
            if latest_ms is not None:
                time_ms = min(time_ms, latest_ms)
            yield Bundle(time_ms, sha256(text.encode()).hexdigest()[:32], text)


class QueuedPosition(NamedTuple):
    """The position before which each event of the log has its entry.

    Attributes:
        timeline: that of the server on which the relay has numbered the events after it.
        log_start: `Numbering.last` when it was stored. Another start of the log has other numbers.
    """

    position: WalPosition | BinlogPosition
    timeline: int
    log_start: int = 0

    @classmethod
    def parse(cls, text: str) -> Self:
        """Decode a stored record."""
        found = json.loads(text)
        within = found["rows"], found["last_number"]
        position: WalPosition | BinlogPosition
        if "lsn" in found:
            position = WalPosition(found["lsn"], *within)
        else:
            position = BinlogPosition(GtidState.parse(found["gtids"]), *within)
        return cls(position, found["timeline"], found["log_start"])

    @property
    def text(self) -> str:
        """The form in `bridge_state`."""
        at = self.position
        log = {"lsn": at.lsn} if isinstance(at, WalPosition) else {"gtids": str(at.taken)}
        within = {"rows": at.rows, "last_number": at.last_number}
        return json.dumps(log | within | {"timeline": self.timeline, "log_start": self.log_start})


class PendingEntries:
    """The entries of all events that were read with a number above `after`, up to `last`.

    Args:
        limit: with more events than this, all are dropped. They are then read from the log again.
    """

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._parts: deque[Entries] = deque()
        self.after = self.last = 0

    def add(self, after: int, entries: Entries, last: int) -> None:
        """Note a page that was read after the event with the number `after`."""
        if not self.after <= after <= self.last:  # the reader has jumped
            self._restart(after)
        elif after < self.last:  # an aborted transaction's numbers may go to other events
            self._keep(self.after, after)
        if entries:
            self._parts.append(entries)
        self.last = last
        if self.last - self.after > self._limit:
            self._restart(last)

    def up_to(self, number: int) -> Entries:
        """Return the entries up to a number."""
        return Entries.joined(self._parts).between(self.after, number)

    def forget(self, number: int) -> None:
        """Drop the entries up to a number."""
        self._keep(min(max(self.after, number), self.last), self.last)

    def _keep(self, after: int, last: int) -> None:
        parts = (part.between(after, last) for part in self._parts)
        self._parts, self.after, self.last = deque(filter(None, parts)), after, last

    def _restart(self, number: int) -> None:
        self._parts.clear()
        self.after = self.last = number
