"""Map the sequence numbers that a trigger assigns to those that one app publishes.

Each installation of the trigger counts from 1, so after `bridge uninstall` and `bridge init` its
numbers name other events than the topics' do. `bridge cursors reanchor` then stores a
`Renumbering`, and the adapters below apply it.
"""

import json
from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from operator import itemgetter
from typing import Self

from bridge.core.model.cursor import Cursor
from bridge.core.model.parking import ParkedEntity
from bridge.core.model.positions import Position
from bridge.core.model.rows import JournalRow, Page, RowKey, with_fields
from bridge.core.relay.effects import Attached
from bridge.journals.ports.forwarding import ForwardingReader
from bridge.journals.ports.journal import JournalReader
from bridge.journals.ports.outbox import KeyedOutbox, PurgeCheckpoint
from bridge.journals.ports.verify import Numbers, SourceEvent, VerifySource

__all__ = ["RenumberedOutbox", "RenumberedReader", "RenumberedSource", "Renumbering", "renumbered"]


@dataclass(frozen=True, slots=True)
class Renumbering:
    """Events of an earlier installation keep their numbers, and all others get higher ones.

    The field names are a stored format.

    Attributes:
        offset: is added to the trigger's number of a new event; no earlier number exceeds it.
        kept: ascending ranges of the trigger's numbers, each as its first number, its last number,
            and the published number of the first.
    """

    offset: int
    kept: tuple[tuple[int, int, int], ...] = ()

    @classmethod
    def of(cls, offset: int, pairs: Iterable[tuple[int, int]]) -> Self:
        """Build it from the trigger's and the published number of each event, in that order."""
        kept: list[tuple[int, int, int]] = []
        for stored, published in pairs:
            first, last, begin = kept[-1] if kept else (0, 0, 0)
            if kept and stored == last + 1 and published - begin == stored - first:
                kept[-1] = first, stored, begin
            else:
                kept.append((stored, stored, published))
        return cls(offset, tuple(kept))

    @classmethod
    def parse(cls, text: str) -> Self:
        """Decode a stored record."""
        fields = json.loads(text)
        return cls(fields["offset"], tuple(map(tuple, fields["kept"])))

    @property
    def text(self) -> str:
        """The form in `bridge_state`."""
        return json.dumps({"offset": self.offset, "kept": self.kept}, separators=(",", ":"))

    def published(self, stored: int) -> int:
        """Return the number under which an event is published. One without a number has 0."""
        if at := bisect_right(self.kept, stored, key=itemgetter(0)):
            first, last, begin = self.kept[at - 1]
            if stored <= last:
                return begin + stored - first
        return self.shifted(stored)

    def shifted(self, stored: int) -> int:
        """Return the number that an event has if it is new."""
        return min(stored + self.offset, 2**63 - 1) if stored > 0 else stored

    def inverse(self) -> Callable[[int], int | None]:
        """Return the reverse of `published`, which gives None for a number that no row has."""
        by_published = sorted(self.kept, key=itemgetter(2))

        def stored(published: int) -> int | None:
            if published > self.offset:
                return published - self.offset
            if at := bisect_right(by_published, published, key=itemgetter(2)):
                first, last, begin = by_published[at - 1]
                if published - begin <= last - first:
                    return first + published - begin
            return None

        return stored

    def stored(self, first: int, last: int) -> Iterator[tuple[int, int, int]]:
        """Yield ranges of the trigger's numbers that cover a published range, in published order.

        Each is its first and last number, and the difference to the published ones. The range of
        new events may also hold events that have kept their numbers.
        """
        if first <= 0:
            yield first, min(last, 0), 0
        if first <= self.offset:
            for low, high, begin in sorted(self.kept, key=itemgetter(2)):
                found = max(low, low + first - begin), min(high, low + last - begin)
                if found[0] <= found[1]:
                    yield *found, begin - low
        if last > self.offset:
            yield max(1, first - self.offset), last - self.offset, self.offset


def renumbered(row: JournalRow, numbers: Renumbering) -> JournalRow:
    """Return the row with its published sequence number."""
    return with_fields(row, sequence_nr=numbers.published(row.sequence_nr))


class RenumberedReader(ForwardingReader):
    """A `JournalReader`. It calls `load` at each `attach`, and changes nothing if that is None."""

    def __init__(self, reader: JournalReader, load: Callable[[], Renumbering | None]) -> None:
        super().__init__(reader)
        self._load = load
        self._numbers: Renumbering | None = None

    def attach(self, cursor: Cursor | None) -> Attached:
        attached = self._reader.attach(cursor)
        self._numbers = numbers = self._load()
        if numbers is None:
            return attached
        return replace(attached, recent=_keys(attached.recent, numbers))

    def read(self, position: Position, *, settle: bool) -> Page:
        page, numbers = self._reader.read(position, settle=settle), self._numbers
        if numbers is None:
            return page
        return replace(
            page,
            rows=[renumbered(row, numbers) for row in page.rows],
            late=frozenset(_keys(page.late, numbers)),
            repeated=_keys(page.repeated, numbers),
        )

    def read_entity(
        self, persistence_id: str, first: int, last: int
    ) -> tuple[Sequence[JournalRow], bool]:
        if (numbers := self._numbers) is None:
            return self._reader.read_entity(persistence_id, first, last)
        for low, high, shift in numbers.stored(first, last):
            after, more = low - 1, True
            while more and after < high:
                rows, more = self._reader.read_entity(persistence_id, after + 1, high)
                after = rows[-1].sequence_nr if rows else high
                found = [
                    renumbered(row, numbers)
                    for row in rows
                    if numbers.published(row.sequence_nr) == row.sequence_nr + shift
                ]
                if found:
                    return found, found[-1].sequence_nr < last
        return (), False


def _keys(keys: Iterable[RowKey], numbers: Renumbering) -> list[RowKey]:
    return [key._replace(sequence_nr=numbers.published(key.sequence_nr)) for key in keys]


class RenumberedOutbox:
    """An `Outbox` that keeps the copies of parked events, which it knows by other numbers."""

    def __init__(self, outbox: KeyedOutbox, load: Callable[[], Renumbering | None]) -> None:
        self._outbox = outbox
        self._load = load

    def checkpoint(self) -> PurgeCheckpoint | None:
        return self._outbox.checkpoint()

    def release(
        self, checkpoint: PurgeCheckpoint, cursor: Cursor, parked: Sequence[ParkedEntity], /
    ) -> None:
        if parked and (numbers := self._load()) is not None:
            parked = [
                replace(parked_range, waiting=((min(ends), max(ends)),))
                for parked_range in parked
                if (
                    ends := [
                        n
                        for run in numbers.stored(parked_range.first, parked_range.last)
                        for n in run[:2]
                    ]
                )
            ]
        self._outbox.release(checkpoint, cursor, parked)

    def purge(self) -> bool:
        return self._outbox.purge()

    def forget(self) -> bool:
        return self._outbox.forget()

    def close(self) -> None:
        self._outbox.close()


class RenumberedSource:
    """A `VerifySource`. An earlier installation's event without a row counts as deleted."""

    has_outbox = True

    def __init__(self, source: VerifySource, numbers: Renumbering) -> None:
        self._source = source
        self._numbers = numbers

    def rows(self) -> Iterator[SourceEvent]:
        return map(self._renumbered, self._source.rows())

    def rows_since(self, earlier: Cursor | None) -> Iterator[SourceEvent]:
        return map(self._renumbered, self._source.rows_since(earlier))

    def rows_of(self, entities: Sequence[bytes]) -> Iterator[SourceEvent]:
        return map(self._renumbered, self._source.rows_of(entities))

    def entities(self) -> Iterator[bytes]:
        return self._source.entities()

    def kept_from(self, entities: Sequence[bytes]) -> Iterator[tuple[bytes, int]]:
        shifted = self._numbers.shifted
        return ((pid, shifted(first)) for pid, first in self._source.kept_from(entities))

    def purged(self, entities: Sequence[bytes], *, with_rows: bool) -> Iterator[Numbers]:
        shifted = self._numbers.shifted
        yield from ((pid, 1, self._numbers.offset) for pid in entities)
        for pid, first, last in self._source.purged(entities, with_rows=with_rows):
            yield pid, shifted(first), shifted(last)

    def close(self) -> None:
        self._source.close()

    def _renumbered(self, event: SourceEvent) -> SourceEvent:
        changed = event._replace(sequence_nr=self._numbers.published(event.sequence_nr))
        vars(changed).update(vars(event))
        return changed
