"""A shard's parked entities, the steps that park and release them, and open release requests."""

from collections.abc import Container, Iterable, Sequence
from dataclasses import replace
from typing import Protocol

from bridge.core.model.cursor import TopicIdentity
from bridge.core.model.id_ranges import merged
from bridge.core.model.numbering import last_number
from bridge.core.model.parking import ParkedEntity, ParkingChange, ParkingKey, ReleaseRequest
from bridge.core.model.positions import Position
from bridge.core.model.rows import JournalRow, UnreadableRow
from bridge.core.model.runs import chunked
from bridge.core.plurals import count_of
from bridge.core.relay.batching import BatchStep, EncodedRow
from bridge.core.relay.effects import PageRead, ParkedRead
from bridge.core.relay.settings import RelaySettings

__all__ = ["ParkedEntities", "ParkingEncoder", "ReleaseQueue"]


_MAX_TYPE_LENGTH = 255
"""A longer tag parks the whole id, so that the key of the parked state stays small."""


class ParkingEncoder[R](Protocol):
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


class ParkedEntities[R]:
    """Tracks parked entities twice: as committed, and as they will be once the queue is committed.

    A persistence id is parked either as a whole or by aggregate type, never both.

    Attributes:
        entities: the future state.
        keys: the keys of `entities`, by persistence id.
        parked, released: running totals of committed steps.
    """

    def __init__(self, settings: RelaySettings, encoder: ParkingEncoder[R]) -> None:
        self._journal = settings.journal
        self._limit = settings.max_parked
        self._encoder = encoder
        self._parks_separately = settings.parks_separately
        self._committed: dict[ParkingKey, ParkedEntity] = {}
        self._changed = False
        self._uncommitted: dict[tuple[str, int], JournalRow] = {}
        self.entities: dict[ParkingKey, ParkedEntity] = {}
        self.keys: dict[str, set[ParkingKey]] = {}
        self.parked = self.released = 0

    def load(self, parked: Iterable[ParkedEntity]) -> None:
        """Load the committed state."""
        self._committed = {entity.key: entity for entity in parked}
        self.reset()

    def reset(self) -> None:
        """Drop the uncommitted changes."""
        self.entities = dict(self._committed)
        self.keys = {}
        for key, entity in self.entities.items():
            self.keys.setdefault(entity.persistence_id, set()).add(key)
        self._changed = False
        self._uncommitted.clear()

    def committed(self, steps: Iterable[BatchStep[R]]) -> None:
        """Record that these steps are committed."""
        if self._changed:
            for step in steps:
                if step.parking is not None:
                    _apply(self._committed, step.parking)
                    self.parked += not step.parking.released
                    self.released += step.parking.released
                    if isinstance(step.row, EncodedRow):
                        self._uncommitted.pop(step.row[:2], None)

    def uncommitted(self, persistence_id: str) -> Sequence[JournalRow]:
        """Return an entity's events whose steps of parking are not committed."""
        return [row for (pid, _), row in self._uncommitted.items() if pid == persistence_id]

    def holds(self, row: EncodedRow[R]) -> bool:
        """Return whether the row's event is waiting already."""
        keys = self.keys.get(row.persistence_id, ())
        return any(self.entities[key].holds(row.sequence_nr) for key in keys)

    def blocking(self, row: EncodedRow[R]) -> ParkedEntity | None:
        """Return the entity that the row must wait for, if any.

        If a row without a separate aggregate type may share a topic with waiting events, that is
        the whole id: all its parked types, merged.
        """
        pid = row.persistence_id
        if pid in self.entities or pid not in self.keys:
            return self.entities.get(pid)
        if (own := self._type_of(row)) is not None:
            return self.entities.get((pid, own))
        parts = sorted(
            (self.entities[key] for key in self.keys[pid]), key=lambda entity: entity.first
        )
        tags = row.source.tags if row.source else ()
        apart = all(self._is_separate(part.aggregate_type) for part in parts)
        if row.problem is None and apart and not any(part.aggregate_type in tags for part in parts):
            return None
        # After a change of the routing, other types may have overtaken them in their topic.
        late = [part.order_from for part in parts if part.order_from > part.first]
        late += [] if apart else [part.last + 1 for part in parts]
        return ParkedEntity(
            pid,
            chunked(merged(run for part in parts for run in part.waiting)),
            max(late, default=parts[0].order_from),
            parts[0].reason,
            min(part.parked_at_ms for part in parts),
            reason_code=parts[0].reason_code,
        )

    def park(self, row: EncodedRow[R], order_from: int, page: PageRead[R]) -> BatchStep[R]:
        """Return the step that parks a row. If its row has a `problem`, the relay must stop."""
        known, pid, number = self.blocking(row), row.persistence_id, row.sequence_nr
        type_ = known.aggregate_type if known else self._type_of(row)
        reason = row.problem or "", row.problem_code
        entity = known or ParkedEntity(
            pid, ((number, number),), order_from, "", page.read_at_ms, type_
        ).because(*reason)
        entity = entity.with_number(number)
        if last_number(page.window) and (pid, number) in page.late:
            # The relay has numbered it as it was read, so no number shows that it was overtaken.
            entity = replace(entity, order_from=max(entity.order_from, number + 1))
        if number < (known.first if known else number):
            entity = entity.because(*reason)
        absorbed = sorted(self.keys.get(pid, set()) - {pid}) if type_ is None else ()
        change = ParkingChange(pid, entity, aggregate_type=type_, absorbed=tuple(absorbed))
        change = self._with_chunked(change)
        problem = self._over_limit(known, entity)
        parked = row._replace(problem=problem) if problem else self._encoder.park(row, change)
        if parked.problem is None:
            self._apply(change)
            if row.source is not None:
                self._uncommitted[pid, number] = row.source
        return BatchStep(parked, page.window, None, change)

    def release(
        self, request: ReleaseRequest, read: ParkedRead[R], position: Position
    ) -> list[BatchStep[R]]:
        """Return the steps that release the rows read, up to the first that cannot be sent."""
        entity: ParkedEntity | None = self.entities[request.key]
        steps: list[BatchStep[R]] = []
        read = replace(read, rows=[self._in_turn(row, request.persistence_id) for row in read.rows])
        if request.discard is not None and entity is not None:
            if request.discard > entity.first:
                return [self.answer(request, entity, position)]
            if request.discard == entity.first:
                entity = self._discard(request, entity, position, steps)
        for row in read.rows:
            if entity is None or row.sequence_nr < entity.first:
                continue  # not waiting: discarded, of another type, or part of a later page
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
        return self._step(None, _releasing(request, entity)._replace(answered=request), position)

    def _in_turn(self, row: EncodedRow[R], parked_as: str) -> EncodedRow[R]:
        """Hold back a row that `columns` now gives to an entity with earlier waiting events."""
        pid, number = row.persistence_id, row.sequence_nr
        keys = () if pid == parked_as or row.problem else self.keys.get(pid, ())
        if all(self.entities[key].first > number for key in keys):
            return row
        why = f"event {number} now has the key {pid!r}, which is parked; replay that first"
        return row._replace(problem=why)

    def _type_of(self, row: EncodedRow[R]) -> str | None:
        """Return the row's aggregate type, if it has exactly one, which is parked separately."""
        source = row.source
        if source is None or (isinstance(source, UnreadableRow) and not source.tags_known):
            return None
        tags = source.tags
        return tags[0] if len(tags) == 1 and self._is_separate(tags[0]) else None

    def _is_separate(self, aggregate_type: str | None) -> bool:
        if self._parks_separately is None or aggregate_type is None:
            return False
        return len(aggregate_type) <= _MAX_TYPE_LENGTH and self._parks_separately(aggregate_type)

    def _discard(
        self,
        request: ReleaseRequest,
        entity: ParkedEntity,
        position: Position,
        steps: list[BatchStep[R]],
    ) -> ParkedEntity | None:
        left = entity.without_first()
        change = _releasing(request, left)._replace(discarded=(entity.first, request))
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
        # If its key, type or routing has changed, later events were not held up for it.
        moved = entity.aggregate_type not in (None, self._type_of(row))
        moved = moved or row.persistence_id != entity.persistence_id
        if moved or row.sequence_nr < entity.order_from:
            row = self._encoder.mark_late(row)
        steps.append(self._step(row, _releasing(request, left), position))
        return left

    def _step(
        self, row: EncodedRow[R] | None, change: ParkingChange, position: Position
    ) -> BatchStep[R]:
        change = self._with_chunked(change)
        self._apply(change)
        return BatchStep(self._encoder.release(row, change), position, position, change)

    def _with_chunked(self, change: ParkingChange) -> ParkingChange:
        before = map(self.entities.get, (change.key, *change.absorbed))
        return change._replace(
            chunked=tuple(entity for entity in before if entity and entity.chunks)
        )

    def _stuck(self, entity: ParkedEntity, read: ParkedRead[R]) -> ParkedEntity:
        """Return the entity with the reason why its first waiting event was not released."""
        first = {row.sequence_nr: row for row in read.rows}.get(entity.first)
        if first is not None and first.problem:
            return entity.because(first.problem, first.problem_code)
        shown = f"event {entity.persistence_id!r}/{entity.first}"
        return entity.because(read.problem or f"{shown} is no longer in the journal")

    def _over_limit(self, known: ParkedEntity | None, entity: ParkedEntity) -> str | None:
        if known is None and len(self.entities) >= self._limit:
            entities = count_of(self._limit, "entity is", "entities are")
            return f"{entity.reason}; {entities} parked already, which is the limit"
        return None

    def _apply(self, change: ParkingChange) -> None:
        self._changed = True
        _apply(self.entities, change)
        keys = {change.key, *self.keys.pop(change.persistence_id, ())}
        if parked := {key for key in keys if key in self.entities}:
            self.keys[change.persistence_id] = parked


def _releasing(request: ReleaseRequest, left: ParkedEntity | None) -> ParkingChange:
    """Return the change of a release step, which completes the request if nothing is left."""
    answered = request if left is None else None
    return ParkingChange(
        request.persistence_id, left, True, answered, aggregate_type=request.aggregate_type
    )


def _apply(entities: dict[ParkingKey, ParkedEntity], change: ParkingChange) -> None:
    for key in change.absorbed:
        del entities[key]
    if change.after is None:
        entities.pop(change.key, None)
    else:
        entities[change.key] = change.after


class ReleaseQueue:
    """The open release requests, without those whose completion is queued but not committed."""

    def __init__(self) -> None:
        self._listed: tuple[ReleaseRequest, ...] = ()
        self._answered: set[str] = set()
        self._had_turn = False

    def listed(
        self, requests: Sequence[ReleaseRequest], parked: Container[ParkingKey]
    ) -> list[ReleaseRequest]:
        """Store the open requests, and return those for entities that are not parked.

        A request stays in `requests` until its completion is committed and visible.
        """
        self._listed = tuple(requests)
        self._answered &= {request.request_id for request in requests}
        return [r for r in self._open() if r.key not in parked]

    def forget_answers(self) -> None:
        """Forget the queued completions, because the queue was dropped.

        A request whose completion was committed after all is handled again. It then finds the
        entity released, or changes nothing.
        """
        self._answered.clear()

    def answered(self, request: ReleaseRequest) -> None:
        """Record that the request's completion is queued."""
        self._answered.add(request.request_id)

    def next(self, parked: Container[ParkingKey], *, page_due: bool) -> ReleaseRequest | None:
        """Return the request to work on now; None if there is none, or a page is to be read first.

        Releases alternate with pages, so that a large release does not delay other entities.
        """
        found = self.first(parked)
        self._had_turn = found is not None and not (page_due and self._had_turn)
        return found if self._had_turn else None

    def first(self, parked: Container[ParkingKey]) -> ReleaseRequest | None:
        """Return the first open request for a parked entity."""
        return next((r for r in self._open() if r.key in parked), None)

    def _open(self) -> Sequence[ReleaseRequest]:
        return [r for r in self._listed if r.request_id not in self._answered]
