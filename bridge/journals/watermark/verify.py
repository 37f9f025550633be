"""The base of the verify sources for stores without an order."""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice

from bridge.core.model.cursor import Cursor
from bridge.core.model.limits import STAND_IN_PREFIX
from bridge.core.model.published_head import NOTHING_PUBLISHED
from bridge.core.model.rows import JournalRow, UnreadableRow
from bridge.errors import SetupError
from bridge.journals.ports.heads import HeadsView
from bridge.journals.ports.verify import Numbers, RowState, SourceEvent, source_event, text_of
from bridge.journals.shared.verify.digests import RowContent, payload_digest, row_content
from bridge.journals.shared.verify.source import valid_tags
from bridge.layouts import BRIDGE

__all__ = ["StoredEvent", "UnorderedSource"]

_BLOCK = 1_000

StoredEvent = tuple[str, int, tuple[str, ...] | None, RowContent | None]
"""Persistence id, sequence number, tags, content; the last two are None if they are unknown."""


class UnorderedSource(ABC):
    """A `VerifySource` whose subclasses read the events.

    There is no snapshot, so concurrent writes may be among the rows. An event that the heads cover
    is published, but possibly after the offsets up to which the topics were read. `RowState.PURGED`
    means exactly that.

    Args:
        display_name: the journal's name in messages.
        heads: the published heads of all shards; None if nothing was ever published.
        max_payload_bytes: None: the content is not compared.
    """

    has_outbox = False

    def __init__(
        self, display_name: str, heads: HeadsView | None, max_payload_bytes: int | None = None
    ) -> None:
        self._max_payload_bytes = max_payload_bytes
        self._display_name = display_name
        self._heads = heads
        if heads is not None:
            heads.recall()

    @abstractmethod
    def all_events(self) -> Iterator[StoredEvent]:
        """Yield every event, in any order."""

    @abstractmethod
    def events_of(self, persistence_id: str) -> Iterator[StoredEvent]:
        """Yield every event of an entity."""

    @abstractmethod
    def entities(self) -> Iterator[bytes]:
        """Yield every persistence id."""

    @abstractmethod
    def deleted_to(self, persistence_id: str, *, has_events: bool) -> int:
        """Return the number up to which the application says it has deleted events; 0: none."""

    def stored(self, row: JournalRow) -> StoredEvent:
        """Reduce an event to the compared values, whose size is independent of the payload."""
        if isinstance(row, UnreadableRow):
            return row.persistence_id, row.sequence_nr, None, None
        content, limit = None, self._max_payload_bytes
        if limit is not None and len(row.payload or b"") <= limit:
            digest = payload_digest(row.payload)
            content = row_content(BRIDGE, digest, row.event_type, row.timestamp_ms)
        return row.persistence_id, row.sequence_nr, valid_tags(row.tags), content

    def rows(self) -> Iterator[SourceEvent]:
        return self._with_states(self.all_events())

    def rows_since(self, earlier: Cursor | None) -> Iterator[SourceEvent]:  # noqa: ARG002
        raise SetupError(
            f"{self._display_name}: a store without an order does not say which events are new",
            "leave --watch out: a comparison of everything, or --sample, is possible",
            code="unsupported",
        )

    def rows_of(self, entities: Sequence[bytes]) -> Iterator[SourceEvent]:
        for pid in filter(None, map(text_of, entities)):
            yield from self._with_states(self.events_of(pid))

    def kept_from(self, entities: Sequence[bytes]) -> Iterator[tuple[bytes, int]]:
        for pid in filter(None, map(text_of, entities)):
            first = min((number for _, number, _, _ in self.events_of(pid)), default=None)
            deleted_to = self.deleted_to(pid, has_events=first is not None)
            if first is not None or deleted_to:
                yield pid.encode(), max(first or 0, deleted_to + 1 if deleted_to else 0)

    def purged(self, entities: Sequence[bytes], *, with_rows: bool) -> Iterator[Numbers]:  # noqa: ARG002
        return iter(())

    def close(self) -> None:
        if self._heads is not None:
            self._heads.close()

    def _with_states(self, events: Iterable[StoredEvent]) -> Iterator[SourceEvent]:
        remaining = iter(events)
        while block := list(islice(remaining, _BLOCK)):
            entities = sorted({pid for pid, *_ in block})
            heads = {} if self._heads is None else self._heads.of(entities)
            for pid, number, tags, content in block:
                taken = heads.get(pid, NOTHING_PUBLISHED).took(number)
                taken = taken or pid.startswith(STAND_IN_PREFIX)  # no relay will ever publish it
                state = RowState.PURGED if taken else RowState.PENDING
                yield source_event((pid, number), tags, state, content)
