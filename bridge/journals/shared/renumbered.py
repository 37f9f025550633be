"""Adapters that show an outbox under the published sequence numbers of a `Renumbering`."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace

from bridge.core.model.cursor import Cursor
from bridge.core.model.parking import ParkedEntity
from bridge.core.model.positions import Position
from bridge.core.model.rows import JournalRow, Page, RowKey, with_fields
from bridge.core.relay.effects import Attached
from bridge.journals.ports.forwarding import ForwardingReader
from bridge.journals.ports.journal import JournalReader
from bridge.journals.ports.outbox import Outbox, PurgeCheckpoint
from bridge.journals.ports.verify import Numbers, SourceEvent, VerifySource
from bridge.journals.shared.renumbering import Renumbering

__all__ = ["RenumberedOutbox", "RenumberedReader", "RenumberedSource", "renumbered"]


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

    def __init__(self, outbox: Outbox, load: Callable[[], Renumbering | None]) -> None:
        self._outbox = outbox
        self._load = load

    def checkpoint(self) -> PurgeCheckpoint | None:
        return self._outbox.checkpoint()

    def release(
        self, checkpoint: PurgeCheckpoint, cursor: Cursor, parked: Sequence[ParkedEntity], /
    ) -> None:
        if parked and (numbers := self._load()) is not None:
            parked = [
                replace(one, waiting=((min(ends), max(ends)),))
                for one in parked
                if (ends := [n for run in numbers.stored(one.first, one.last) for n in run[:2]])
            ]
        self._outbox.release(checkpoint, cursor, parked)

    def purge(self) -> bool:
        return self._outbox.purge()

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
