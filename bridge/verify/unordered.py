"""A journal in a store without an order, as one pass over its events shows it."""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice

from bridge.core.cursor import Cursor
from bridge.core.published import NOTHING_PUBLISHED
from bridge.errors import SetupError
from bridge.journals.watermark.store import HeadsView
from bridge.verify.source import Numbers, RowState, SourceRow, text_of

__all__ = ["StoredEvent", "UnorderedSource"]

_BLOCK = 1_000

StoredEvent = tuple[str, int, Sequence[str]]
"""Persistence id, number, tags."""


class UnorderedSource(ABC):
    """See :class:`bridge.verify.source.VerifySource`; subclasses read the events.

    There is no snapshot: what is written meanwhile may be among the rows. What the heads have taken
    is published, but perhaps behind the place up to which topics were read: `RowState.PURGED` says
    just that.

    Args:
        shown: the journal as errors name it.
        heads: what is published of all entities; None: nothing ever was.
    """

    def __init__(self, shown: str, heads: HeadsView | None) -> None:
        self._shown = shown
        self._heads = heads
        if heads is not None:
            heads.recall()

    @abstractmethod
    def all_events(self) -> Iterator[StoredEvent]:
        """Every event, in any order."""

    @abstractmethod
    def events_of(self, persistence_id: str) -> Iterator[StoredEvent]:
        """Every event of an entity."""

    @abstractmethod
    def entities(self) -> Iterator[bytes]:
        """See the port."""

    def rows(self) -> Iterator[SourceRow]:
        """See the port."""
        return self._judged(self.all_events())

    def rows_since(self, earlier: Cursor | None) -> Iterator[SourceRow]:  # noqa: ARG002
        """See the port; there is no telling."""
        raise SetupError(
            f"{self._shown}: a store without an order does not say which events are new",
            "leave --watch out: a comparison of everything, or --sample, is possible",
            code="unsupported",
        )

    def rows_of(self, entities: Sequence[bytes]) -> Iterator[SourceRow]:
        """See the port."""
        for pid in filter(None, map(text_of, entities)):
            yield from self._judged(self.events_of(pid))

    def kept_from(self, entities: Sequence[bytes]) -> Iterator[tuple[bytes, int]]:
        """See the port."""
        for entity in entities:
            first = min((row.sequence_nr for row in self.rows_of([entity])), default=None)
            if first is not None:
                yield entity, first

    def purged(self, entities: Sequence[bytes], *, with_rows: bool) -> Iterator[Numbers]:  # noqa: ARG002
        """See the port; there is no outbox."""
        return iter(())

    def close(self) -> None:
        """See the port."""
        if self._heads is not None:
            self._heads.close()

    def _judged(self, events: Iterable[StoredEvent]) -> Iterator[SourceRow]:
        remaining = iter(events)
        while block := list(islice(remaining, _BLOCK)):
            entities = sorted({pid for pid, *_ in block})
            heads = {} if self._heads is None else self._heads.of(entities)
            for pid, number, tags in block:
                taken = heads.get(pid, NOTHING_PUBLISHED).took(number)
                state = RowState.PURGED if taken else RowState.PENDING
                yield SourceRow(pid.encode(), number, tuple(tags), state, False)
