"""A shard's parked entities, the steps that park and release them, and open release requests."""

from collections.abc import Container, Iterable, Sequence
from typing import Generic, Protocol, TypeVar

from bridge.core.model.cursor import TopicIdentity
from bridge.core.model.parking import MAX_RUNS, ParkedEntity, ParkingChange, ReleaseRequest
from bridge.core.model.positions import Position
from bridge.core.relay.batching import BatchStep, EncodedRow
from bridge.core.relay.effects import PageRead, ParkedRead
from bridge.core.relay.settings import RelaySettings

__all__ = ["ParkedEntities", "ParkingEncoder", "ReleaseQueue"]

R = TypeVar("R")


class ParkingEncoder(Protocol[R]):
    """Builds the records for late, parked and released rows."""

    def mark_late(self, row: EncodedRow[R]) -> EncodedRow[R]:
        """Return the row with its records marked as out of order."""

    def park(self, row: EncodedRow[R], change: ParkingChange) -> EncodedRow[R]:
        """Return the row as a dead letter plus the new state; set `problem` if that is impossible.

        A row that goes to no topic gets no dead letter, only the state.
        """

    def release(self, row: EncodedRow[R] | None, change: ParkingChange) -> EncodedRow[R]:
        """Return the row's own records plus the new state; without a row, only the state."""

    def topics(self) -> Sequence[TopicIdentity]:
        """Return the topics for dead letters and parked state."""


class ParkedEntities(Generic[R]):
    """Tracks parked entities twice: as committed, and as they will be once the queue is committed.

    Attributes:
        entities: the future state, by persistence id.
        parked, released: running totals of committed steps.
    """

    def __init__(self, settings: RelaySettings, encoder: ParkingEncoder[R]) -> None:
        self._journal = settings.journal
        self._limit = settings.max_parked
        self._encoder = encoder
        self._committed: dict[str, ParkedEntity] = {}
        self._changed = False
        self.entities: dict[str, ParkedEntity] = {}
        self.parked = self.released = 0

    def load(self, parked: Iterable[ParkedEntity]) -> None:
        """Load the committed state."""
        self._committed = {entity.persistence_id: entity for entity in parked}
        self.reset()

    def reset(self) -> None:
        """Drop the uncommitted changes."""
        self.entities = dict(self._committed)
        self._changed = False

    def committed(self, steps: Iterable[BatchStep[R]]) -> None:
        """Record that these steps are committed."""
        if self._changed:
            for step in steps:
                if step.parking is not None:
                    _apply(self._committed, step.parking)
                    self.parked += not step.parking.released
                    self.released += step.parking.released

    def park(self, row: EncodedRow[R], order_from: int, page: PageRead[R]) -> BatchStep[R]:
        """Return the step that parks a row. If its row has a `problem`, the relay must stop."""
        known = self.entities.get(row.persistence_id)
        number = row.sequence_nr
        entity = known or ParkedEntity(
            row.persistence_id, ((number, number),), order_from, row.problem or "", page.read_at_ms
        )
        entity = entity.with_number(number)
        if number < (known.first if known else number):
            entity = entity.because(row.problem or "")
        change = ParkingChange(row.persistence_id, entity)
        problem = self._over_limit(known, entity)
        parked = row._replace(problem=problem) if problem else self._encoder.park(row, change)
        if parked.problem is None:
            self._apply(change)
        return BatchStep(parked, page.window, None, change)

    def release(
        self, request: ReleaseRequest, read: ParkedRead[R], position: Position
    ) -> list[BatchStep[R]]:
        """Return the steps that release the rows read, up to the first that cannot be sent."""
        entity: ParkedEntity | None = self.entities[request.persistence_id]
        steps: list[BatchStep[R]] = []
        if request.discard is not None and entity is not None:
            if request.discard > entity.first:
                return [self.answer(request, entity, position)]
            if request.discard == entity.first:
                entity = self._discard(request, entity, position, steps)
        for row in read.rows:
            if entity is None or row.sequence_nr < entity.first:
                continue  # not waiting: it was discarded, or will come with a later page
            if row.sequence_nr > entity.first or row.problem is not None:
                break
            entity = self._release_first(request, entity, row, position, steps)
        else:
            if entity is None or (read.more and read.problem is None):
                return steps
        if entity is not None:
            steps.append(self.answer(request, self._stuck(entity, read), position))
        return steps

    def answer(
        self, request: ReleaseRequest, entity: ParkedEntity | None, position: Position
    ) -> BatchStep[R]:
        """Return the step that completes a request and sets the entity's state to `entity`."""
        return self._step(
            None, ParkingChange(request.persistence_id, entity, True, request), position
        )

    def _discard(
        self,
        request: ReleaseRequest,
        entity: ParkedEntity,
        position: Position,
        steps: list[BatchStep[R]],
    ) -> ParkedEntity | None:
        left = entity.without_first()
        answered = request if left is None else None
        discarded = (entity.first, request)
        change = ParkingChange(request.persistence_id, left, True, answered, discarded)
        steps.append(self._step(None, change, position))
        return left

    def _release_first(
        self,
        request: ReleaseRequest,
        entity: ParkedEntity,
        row: EncodedRow[R],
        position: Position,
        steps: list[BatchStep[R]],
    ) -> ParkedEntity | None:
        left = entity.without_first()
        answered = request if left is None else None
        change = ParkingChange(request.persistence_id, left, True, answered)
        if row.sequence_nr < entity.order_from:
            row = self._encoder.mark_late(row)
        steps.append(self._step(row, change, position))
        return left

    def _step(
        self, row: EncodedRow[R] | None, change: ParkingChange, position: Position
    ) -> BatchStep[R]:
        self._apply(change)
        return BatchStep(self._encoder.release(row, change), position, position, change)

    def _stuck(self, entity: ParkedEntity, read: ParkedRead[R]) -> ParkedEntity:
        """Return the entity with the reason why its first waiting event was not released."""
        problems = {row.sequence_nr: row.problem for row in read.rows}
        shown = f"event {entity.persistence_id!r}/{entity.first}"
        missing = read.problem or f"{shown} is no longer in the journal"
        return entity.because(problems.get(entity.first) or missing)

    def _over_limit(self, known: ParkedEntity | None, entity: ParkedEntity) -> str | None:
        if known is None and len(self.entities) >= self._limit:
            return f"{entity.reason}; {self._limit} entities are parked already, which is the limit"
        if len(entity.waiting) > MAX_RUNS:
            pid = entity.persistence_id
            return f"the waiting events of {pid!r} have more than {MAX_RUNS} sequence number gaps"
        return None

    def _apply(self, change: ParkingChange) -> None:
        self._changed = True
        _apply(self.entities, change)


def _apply(entities: dict[str, ParkedEntity], change: ParkingChange) -> None:
    if change.after is None:
        entities.pop(change.persistence_id, None)
    else:
        entities[change.persistence_id] = change.after


class ReleaseQueue:
    """The open release requests, without those whose completion is queued but not committed."""

    def __init__(self) -> None:
        self._listed: tuple[ReleaseRequest, ...] = ()
        self._answered: set[str] = set()
        self._had_turn = False

    def listed(
        self, requests: Sequence[ReleaseRequest], parked: Container[str]
    ) -> list[ReleaseRequest]:
        """Store the open requests, and return those for entities that are not parked.

        A request stays in `requests` until its completion is committed and visible.
        """
        self._listed = tuple(requests)
        self._answered &= {request.request_id for request in requests}
        return [r for r in self._open() if r.persistence_id not in parked]

    def forget_answers(self) -> None:
        """Forget the queued completions, because the queue was dropped.

        A request whose completion was committed after all is handled again. It then finds the
        entity released, or changes nothing.
        """
        self._answered.clear()

    def answered(self, request: ReleaseRequest) -> None:
        """Record that the request's completion is queued."""
        self._answered.add(request.request_id)

    def next(self, parked: Container[str], *, page_due: bool) -> ReleaseRequest | None:
        """Return the request to work on now; None if there is none, or a page is to be read first.

        Releases alternate with pages, so that a large release does not delay other entities.
        """
        found = self.first(parked)
        self._had_turn = found is not None and not (page_due and self._had_turn)
        return found if self._had_turn else None

    def first(self, parked: Container[str]) -> ReleaseRequest | None:
        """Return the first open request for a parked entity."""
        return next((r for r in self._open() if r.persistence_id in parked), None)

    def _open(self) -> Sequence[ReleaseRequest]:
        return [r for r in self._listed if r.request_id not in self._answered]
