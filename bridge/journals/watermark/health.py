"""The health queries of a store without an order."""

from collections.abc import Iterator, Sequence
from itertools import chain, islice
from typing import Protocol

from bridge.core.model.cursor import JournalIdentity
from bridge.core.model.paging import PageLimits
from bridge.core.model.positions import Position
from bridge.core.model.published_head import NOTHING_PUBLISHED
from bridge.core.model.rows import JournalRow
from bridge.core.watermark.deletions import deleted_before_start
from bridge.core.watermark.requests import EventRange, unpublished_up_to
from bridge.errors import OperatorError
from bridge.journals.ports.heads import HeadsView
from bridge.journals.ports.health import Blocker, JournalHealth, Lag
from bridge.journals.watermark.store import StoreWithFeed, UnorderedStore

__all__ = ["SampledStore", "UnorderedHealth"]

_PAGE = PageLimits(1_000, 8_388_608)


class SampledStore(UnorderedStore, Protocol):
    """A store whose tags can be sampled."""

    def sample_tags(self, row_limit: int) -> Iterator[Sequence[str]]:
        """Yield the tags of at most `row_limit` events."""


class UnorderedHealth(JournalHealth):
    """A `JournalHealth` over its own store connection and the published heads of all shards."""

    def __init__(self, store: SampledStore, heads: HeadsView) -> None:
        self._store = store
        self._heads = heads
        self._connected = False

    def ping(self) -> None:
        """Read by key: some stores estimate their clock without a request."""
        self._connect().read([EventRange("bridge-ping", 1, 1)], _PAGE, thorough=False)

    def identity_problem(self, named: JournalIdentity) -> str | None:
        try:
            self._connect().establish(named)
        except OperatorError as e:
            return e.what
        return None

    def lag(self, position: Position | None, limit: int) -> Lag:
        """Compare every entity with its published head; a million take some tens of seconds."""
        store = self._connect()
        if position is not None:
            self._heads.recall()
        unpublished = list(islice(self._unpublished(store, published=position is not None), limit))
        times = [row.timestamp_ms for row in unpublished]
        at_least = len(unpublished) >= limit
        return Lag(len(unpublished), at_least, min(times, default=None), max(times, default=None))

    def last_numbers(self) -> Iterator[tuple[str, int]]:
        return chain.from_iterable(_entity_pages(self._connect()))

    def unpublished_deletions(self, *, has_heads: bool, has_baseline: bool) -> Iterator[EventRange]:
        store = self._connect()
        if store.deletions is None:
            return
        if has_heads:
            self._heads.recall()
        reported: set[str] = set()
        for entities in _entity_pages(store):
            heads = self._heads.of([pid for pid, _ in entities]) if has_heads else {}
            behind = [
                pid for pid, last in entities if last > heads.get(pid, NOTHING_PUBLISHED).last
            ]
            deletions = store.deletions.read(behind).by_entity if behind else {}
            if deletions and has_heads:  # a running relay has probably published them meanwhile
                self._heads.follow()
                heads = self._heads.of(list(deletions))
            for pid in sorted(deletions.keys() - reported):
                head, deletion = heads.get(pid, NOTHING_PUBLISHED), deletions[pid]
                excused_to = deleted_before_start(deletion, head, has_baseline=has_baseline)
                if (first := max(head.last, excused_to) + 1) <= deletion.to:
                    reported.add(pid)
                    yield EventRange(pid, first, deletion.to)

    def blockers(self) -> Sequence[Blocker]:
        self._connect().now_ms()
        return []

    def tags(self, row_limit: int, tag_limit: int) -> Sequence[str]:
        found = chain.from_iterable(self._connect().sample_tags(row_limit))
        return sorted(islice(dict.fromkeys(found), tag_limit))

    def close(self) -> None:
        self._heads.close()
        self._store.close()
        self._connected = False

    def _connect(self) -> SampledStore:
        if not self._connected:
            self._store.connect()
            if isinstance(self._store, StoreWithFeed):
                self._store.change_feed()  # raises the errors that a relay would get
            self._connected = True
        return self._store

    def _unpublished(self, store: UnorderedStore, *, published: bool) -> Iterator[JournalRow]:
        """Yield the existing events that are not published; holes do not count."""
        for entities in _entity_pages(store):
            heads = self._heads.of([pid for pid, _ in entities]) if published else {}
            wanted = [
                unpublished
                for pid, last in entities
                for unpublished in unpublished_up_to(pid, heads.get(pid, NOTHING_PUBLISHED), last)
            ]
            yield from _all_events(store, wanted)


def _entity_pages(store: UnorderedStore) -> Iterator[Sequence[tuple[str, int]]]:
    listed = store.entities("")
    yield listed.entities
    while listed.next:
        listed = store.entities(listed.next)
        yield listed.entities


def _all_events(store: UnorderedStore, wanted: list[EventRange]) -> Iterator[JournalRow]:
    while wanted:
        responses = store.read(wanted, _PAGE, thorough=False)
        yield from chain.from_iterable(response.rows for response in responses)
        rests = [
            event_range._replace(first=response.rows[-1].sequence_nr + 1)
            for event_range, response in zip(wanted, responses, strict=False)
            if response.more and response.rows and response.rows[-1].sequence_nr < event_range.last
        ]
        wanted = rests + wanted[len(responses) :]
