"""From pages to transactions: duplicates out, inversions and unsendable rows judged."""

from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any, Generic, TypeVar

from bridge.core.model.parking import ParkedEntity, ReleaseRequest
from bridge.core.model.positions import Position
from bridge.core.model.rows import RowKey
from bridge.core.relay.batching import Batch, Batcher, BatchStep, EncodedRow
from bridge.core.relay.dedupe import DedupeResult, DedupeWindow
from bridge.core.relay.effects import PageRead, ParkedRead
from bridge.core.relay.parked_entities import ParkedEntities, ParkingEncoder
from bridge.core.relay.settings import RelaySettings
from bridge.errors import BridgeError, OperatorError

__all__ = ["Accumulator"]

R = TypeVar("R")

_NOTHING_LOST: Mapping[str, int] = {}

# Millions of these are made: a named tuple's own constructor is a Python function, twice as slow.
_step: Callable[[tuple[object, ...]], BatchStep[Any]] = partial(tuple.__new__, BatchStep)


class Accumulator(Generic[R]):
    """Queue of rows that were read and not yet committed.

    Attributes:
        halt: why the relay must stop once everything queued is committed; None while all is well.
        duplicates_dropped, late: counts since the intake was made.
    """

    def __init__(self, settings: RelaySettings, marker: ParkingEncoder[R]) -> None:
        self._settings = settings
        self._batcher: Batcher[R] = Batcher(settings.limits)
        self._heads = DedupeWindow(settings.max_heads)
        self._marker = marker
        self._lot: ParkedEntities[R] = ParkedEntities(settings, marker)
        self._lost = _NOTHING_LOST
        self._tail: Position | None = None
        self.halt: BridgeError | None = None
        self.duplicates_dropped = 0
        self.late = 0

    @property
    def full(self) -> bool:
        """True when reading further ahead is pointless."""
        return self._batcher.full

    @property
    def parked(self) -> Mapping[str, ParkedEntity]:
        """Entities that are parked once everything queued is committed."""
        return self._lot.entities

    @property
    def parkings(self) -> tuple[int, int]:
        """Events parked, and steps of releases, committed since the intake was made."""
        return self._lot.parked, self._lot.released

    def recall(
        self, parked: Iterable[ParkedEntity], lost: Mapping[str, int] = _NOTHING_LOST
    ) -> None:
        """Take what is committed of parked entities.

        Args:
            lost: entity → highest number under which its topics hold an event that the journal has
                lost. Up to there a consumer takes a further event for a repetition, unless it is
                marked late.
        """
        self._lot.recall(parked)
        self._lost = lost

    def reset(self, position: Position | None = None, recent: Iterable[RowKey] = ()) -> None:
        """Forget all that was read.

        Args:
            position: everything before it is committed; None until that is known.
            recent: events known to be published, oldest first.
        """
        self._batcher.clear()
        self._heads.clear()
        self._lot.reset()
        self._tail = position
        self.halt = None
        for key in recent:
            self._heads.observe(key.persistence_id, key.sequence_nr)

    def take(self) -> Batch[R] | None:
        """The next transaction, None when nothing waits."""
        return self._batcher.take()

    def put_back(self, steps: Iterable[BatchStep[R]]) -> None:
        """Queue again, in front, what a transaction that was cut short left over."""
        self._batcher.put_back(steps)

    def committed(self, steps: Iterable[BatchStep[R]]) -> None:
        """These steps are committed."""
        self._batcher.committed()
        self._lot.committed(steps)

    def needs_mark(self, page: PageRead[R], *, settle: bool) -> bool:
        """Whether the end of an accepted page is to be committed, and nothing queued gets there.

        Args:
            settle: the end of the journal is wanted in the cursor.
        """
        if not (settle and page.drained):
            return page.checkpoint
        return not page.rows or (self.halt is None and self._tail != page.end)

    def mark(self, position: Position) -> None:
        """Queue a move of the cursor without a row."""
        self._queue([BatchStep(None, position, None)])

    def accept(self, page: PageRead[R]) -> None:
        """Queue the rows of a page, up to the first that must not be published."""
        steps: list[BatchStep[R]] = []
        # Bound once: this runs for every event, and each lookup costs.
        observe, window, expected = self._heads.observe, page.window, DedupeResult.NEXT
        parked, lost, late = self._lot.entities, self._lost, page.late
        for row in page.rows:
            persistence_id, sequence_nr, _, _, _, _, problem, _ = row
            sighting = observe(persistence_id, sequence_nr)
            if (
                sighting is expected
                and problem is None
                and persistence_id not in parked
                and (not lost or sequence_nr > lost.get(persistence_id, 0))
                and (not late or (persistence_id, sequence_nr) not in late)
            ):
                steps.append(_step((row, window, None, None)))
                continue
            judged = self._judge(row, sighting, page)
            if self.halt is not None:
                break
            if judged is not None:
                steps.append(judged)
        else:
            if steps:
                steps[-1] = steps[-1]._replace(end=page.end)
        self._queue(steps)

    def release(self, request: ReleaseRequest, read: ParkedRead[R]) -> bool:
        """Queue events of a parked entity behind everything that waits; True when it is answered.

        Why nothing of the entity is lost, doubled or overtaken meanwhile: whether an event waits is
        decided here, in the order of the queue, and committed in that order, each step with the
        state behind it. As long as anything of the entity waits, events read from the journal are
        parked behind it; the first one after the last release is queued behind that release.
        """
        steps = self._lot.release(request, read, self._standing())
        self._queue(steps)
        return any(step.parking and step.parking.answered for step in steps)

    def answer(self, request: ReleaseRequest) -> None:
        """Queue the answer to a request about an entity that is not parked."""
        self._queue([self._lot.answer(request, None, self._standing())])

    def _standing(self) -> Position:
        """Where the cursor stands behind everything queued: a release does not move it."""
        if self._tail is None:
            raise ValueError("nothing can be queued before the position is known")
        return self._tail

    def _queue(self, steps: list[BatchStep[R]]) -> None:
        if steps:
            self._tail = steps[-1].position
            self._batcher.add(steps)

    def _judge(
        self, row: EncodedRow[R], sighting: DedupeResult, page: PageRead[R]
    ) -> BatchStep[R] | None:
        entity = self._lot.entities.get(row.persistence_id)
        waits = entity is not None and entity.holds(row.sequence_nr)
        if waits or sighting is DedupeResult.DUPLICATE:
            self.duplicates_dropped += 1
            return None
        if entity is not None and row.sequence_nr < entity.last and sighting is DedupeResult.NEXT:
            sighting = DedupeResult.UNKNOWN  # the entity was forgotten, what waits of it was not
        ordered = sighting is DedupeResult.NEXT
        lost = self._lost.get(row.persistence_id, 0)
        awaited = row.sequence_nr > lost and (row.persistence_id, row.sequence_nr) not in page.late
        if not ordered and awaited and self._settings.on_inversion != "late":
            self.halt = self._inversion(row, sighting)
            return None
        if row.problem is None and (entity is None or row.sequence_nr < entity.first):
            # It has no place among the waiting ones: all of them come later.
            self.late += 1
            return BatchStep(self._marker.mark_late(row), page.window, None)
        if entity is None and self._settings.on_poison == "stop":
            self.halt = self._unsendable(row.problem or "")
            return None
        head = self._heads.head(row.persistence_id)
        order_from = row.sequence_nr if ordered or head is None else head + 1
        step = self._lot.park(row, max(order_from, lost + 1), page)
        if step.row is not None and step.row.problem is not None:
            self.halt = self._unsendable(step.row.problem)
            return None
        return step

    def _unsendable(self, problem: str) -> OperatorError:
        return OperatorError(
            f"journal {self._settings.journal}: {problem}",
            "correct the event in the journal, or the topic's limits; "
            "nothing was skipped, everything before it is published",
            code="event-unsendable",
        )

    def _inversion(self, row: EncodedRow[R], sighting: DedupeResult) -> OperatorError:
        head = self._heads.head(row.persistence_id)
        return OperatorError(
            f"journal {self._settings.journal}: event {row.persistence_id!r}/{row.sequence_nr} "
            f"became visible after {head} of the same entity ({sighting.value})",
            "a writer probably spreads one entity's events over several connections and commits "
            "them out of order; `on_inversion: late` publishes such events marked bridge_late",
            code="event-order",
        )
