"""Turns pages into transactions: drops duplicates, handles out-of-order and unsendable rows."""

from collections.abc import Iterable, Mapping, Sequence
from itertools import islice
from typing import NamedTuple

from bridge.core.model.columns import Rows
from bridge.core.model.numbering import counts_events
from bridge.core.model.parking import ParkedEntity, ParkingKey, ReleaseRequest
from bridge.core.model.positions import Position, WatermarkPosition
from bridge.core.model.rows import JournalRow, RowKey
from bridge.core.relay.batching import Batch, Batcher, BatchStep, EncodedBlock, EncodedRow
from bridge.core.relay.dedupe import REUSED_NUMBER, DedupeResult, DedupeWindow, RecentRows
from bridge.core.relay.effects import PageRead, ParkedRead
from bridge.core.relay.parked_entities import ParkedEntities, ParkingEncoder
from bridge.core.relay.settings import RelaySettings
from bridge.errors import BridgeError, OperatorError

__all__ = ["Accumulator", "ParkingCounts"]


_NOTHING_LOST: Mapping[str, int] = {}

_SINGLE_ROWS = 25
"""From an irregular row on, so many are taken singly: each cut copies the rest of the block."""


class ParkingCounts(NamedTuple):
    """Running totals of committed steps that parked an event, and that released one."""

    parked: int = 0
    released: int = 0


class Accumulator[R]:
    """The queue of rows that are read but not committed.

    Attributes:
        halt: the error to stop with once the queue is committed, if any.
        duplicates_dropped, late: running totals.
    """

    def __init__(self, settings: RelaySettings, encoder: ParkingEncoder[R]) -> None:
        self._settings = settings
        self._batcher: Batcher[R] = Batcher(settings.limits)
        self._dedupe = DedupeWindow(settings.max_heads)
        self._recent = RecentRows(settings.max_heads)
        self._encoder = encoder
        self._parking: ParkedEntities[R] = ParkedEntities(settings, encoder)
        self._lost = _NOTHING_LOST
        self._tail: Position | None = None
        self.halt: BridgeError | None = None
        self.duplicates_dropped = 0
        self.late = 0
        self._repeated: list[RowKey] = []

    @property
    def full(self) -> bool:
        """Whether to stop reading ahead."""
        return self._batcher.full

    @property
    def parked(self) -> Mapping[ParkingKey, ParkedEntity]:
        """The entities that will be parked once the queue is committed."""
        return self._parking.entities

    @property
    def parked_ids(self) -> frozenset[str]:
        """The persistence ids of `parked`."""
        return frozenset(self._parking.keys)

    def take_repeated(self) -> Sequence[RowKey]:
        """Return the keys of the rows that the last page had as duplicates, once."""
        repeated, self._repeated = self._repeated, []
        return repeated

    @property
    def parking_counts(self) -> ParkingCounts:
        """The totals so far."""
        return ParkingCounts(self._parking.parked, self._parking.released)

    def uncommitted(self, persistence_id: str) -> Sequence[JournalRow]:
        """Return an entity's events that the queue parks."""
        return self._parking.uncommitted(persistence_id)

    def load(self, parked: Iterable[ParkedEntity], lost: Mapping[str, int] = _NOTHING_LOST) -> None:
        """Load the committed parked entities.

        Args:
            lost: by entity, the highest sequence number of an event that is in the topics but that
                the journal has lost. Consumers drop new events up to that number as duplicates,
                unless they are marked late.
        """
        self._parking.load(parked)
        self._lost = lost

    def reset(self, position: Position | None = None, recent: Iterable[RowKey] = ()) -> None:
        """Drop everything that was read.

        Args:
            position: the committed position; None until it is known.
            recent: events known to be published, oldest first.
        """
        self._batcher.clear()
        self._dedupe.clear()
        self._recent.clear()
        self._parking.reset()
        self._tail = position
        self.halt = None
        for key in recent:
            self._dedupe.observe(key.persistence_id, key.sequence_nr)

    def take(self) -> Batch[R] | None:
        """Return the next transaction's batch; None if the queue is empty."""
        return self._batcher.take()

    def put_back(self, steps: Iterable[BatchStep[R]]) -> None:
        """Requeue, at the front, the steps left over by a transaction that was cut short."""
        self._batcher.put_back(steps)

    def fit_quota(self) -> None:
        """Shrink the transactions, after one has failed under a quota."""
        self._batcher.fit_quota()

    def committed(self, steps: Iterable[BatchStep[R]], *, throttled: bool = False) -> None:
        """Record that these steps are committed."""
        self._batcher.committed(throttled=throttled)
        self._parking.committed(steps)

    def needs_cursor_move(self, page: PageRead[R], *, settle: bool) -> bool:
        """Return whether an accepted page's end must be committed and no queued step reaches it.

        Args:
            settle: the cursor should advance to the end of the journal.
        """
        if not (settle and page.drained):
            return page.checkpoint
        return not page.rows or (self.halt is None and self._tail != page.end)

    def move_cursor(self, position: Position) -> None:
        """Queue a step that advances the cursor without a row."""
        self._queue([BatchStep(None, position, None)])

    def accept(self, page: PageRead[R]) -> None:
        """Queue the rows of a page, up to the first that must not be published."""
        steps: list[BatchStep[R]] = []
        if page.heads:
            steps.append(BatchStep(None, page.window, None, heads=page.heads))
        self._repeated = []
        self.duplicates_dropped += len(page.repeated)
        for encoded in page.rows:
            if isinstance(encoded, EncodedBlock):
                self._accept_block(encoded, page, steps)
            else:
                self._accept_row(encoded, page, steps)
            if self.halt is not None:
                break
        else:
            if steps:
                steps[-1] = steps[-1]._replace(end=page.end)
        if self.halt is not None and not steps and isinstance(page.window, WatermarkPosition):
            # Heads from a deposed leader make published events look out of order. Only a commit
            # detects such heads, so one must succeed before the relay may stop.
            steps.append(BatchStep(None, self._queued_position(), None))
        self._queue(steps)

    def _accept_block(
        self, block: EncodedBlock[R], page: PageRead[R], steps: list[BatchStep[R]]
    ) -> None:
        """Add one step for each run of regular rows, and one for each other row."""
        while (regular := self._take_regular(block.rows, page)) < len(block.rows):
            if regular:
                steps.append(BatchStep(block[:regular], page.window, None))
            end = regular + _SINGLE_ROWS
            for row in block[regular:end]:
                self._accept_row(row, page, steps)
                if self.halt is not None:
                    return
            if end >= len(block.rows):
                return
            block = block[end:]
        steps.append(BatchStep(block, page.window, None))

    def _take_regular(self, rows: Rows, page: PageRead[R]) -> int:
        """Observe the first rows that are new, in order and free to go; return their number."""
        if (affected := self._first_affected(rows, page)) is not None:
            rows = rows[:affected]
        if counts_events(page.end):  # each number is new
            return len(rows)
        regular = self._dedupe.observe_next(rows)
        self._remember(islice(rows, regular))
        return regular

    def _first_affected(self, rows: Rows, page: PageRead[R]) -> int | None:
        """Return the index of a row that is late, or whose entity is parked or has lost events."""
        parked, lost = self._parking.keys, self._lost
        if parked or lost or page.late:
            for at, key in enumerate(zip(rows.persistence_ids, rows.sequence_nrs, strict=True)):
                if key[0] in parked or key[0] in lost or key in page.late:
                    return at
        return None

    def _accept_row(self, row: EncodedRow[R], page: PageRead[R], steps: list[BatchStep[R]]) -> None:
        result = self._dedupe.observe(row.persistence_id, row.sequence_nr)
        if (
            result is DedupeResult.NEXT
            and row.problem is None
            and row.persistence_id not in self._parking.keys
            and (not self._lost or row.sequence_nr > self._lost_head(row))
            and (row.persistence_id, row.sequence_nr) not in page.late
        ):
            steps.append(BatchStep(row, page.window, None))
        elif (step := self._handle_irregular(row, result, page)) is not None:
            steps.append(step)
        if row.source is not None:
            self._remember([row.source])

    def release(self, request: ReleaseRequest, read: ParkedRead[R]) -> bool:
        """Queue a parked entity's events for release; return whether the request is complete.

        No event of the entity is lost, duplicated or reordered meanwhile: parking is decided here
        in queue order, and committed in that order with the state after each step. While any event
        of the entity waits, new events are parked after it. The first event read after the last
        release is queued after that release.
        """
        steps = self._parking.release(request, read, self._queued_position())
        self._queue(steps)
        return any(step.parking and step.parking.answered for step in steps)

    def answer(self, request: ReleaseRequest) -> None:
        """Queue the completion of a request for an entity that is not parked."""
        self._queue([self._parking.answer(request, None, self._queued_position())])

    def _queued_position(self) -> Position:
        """Return the position after all queued steps. A release does not move it."""
        if self._tail is None:
            raise ValueError("nothing can be queued before the position is known")
        return self._tail

    def _queue(self, steps: list[BatchStep[R]]) -> None:
        if steps:
            self._tail = steps[-1].position
            self._batcher.add(steps)

    def _handle_irregular(
        self, row: EncodedRow[R], result: DedupeResult, page: PageRead[R]
    ) -> BatchStep[R] | None:
        if self._parking.holds(row) or result is DedupeResult.DUPLICATE:
            if self._is_repeat(row):
                self.duplicates_dropped += 1
                if result is DedupeResult.DUPLICATE or self._settings.resharding is None:
                    # Otherwise a re-anchoring has merely read a parked event again.
                    self._repeated.append(RowKey(row.persistence_id, row.sequence_nr))
                return None
            return self._park_reused(row, page)
        entity = self._parking.blocking(row)
        if entity is not None and row.sequence_nr < entity.last and result is DedupeResult.NEXT:
            result = DedupeResult.UNKNOWN  # evicted from the dedupe window, but still parked
        ordered = result is DedupeResult.NEXT
        lost = self._lost_head(row)
        order_expected = (
            row.sequence_nr > lost and (row.persistence_id, row.sequence_nr) not in page.late
        )
        if not ordered and order_expected and self._settings.on_inversion != "late":
            self.halt = self._out_of_order(row, result)
            return None
        if ordered and order_expected and row.problem is None and entity is None:
            return BatchStep(row, page.window, None)  # only other aggregate types are parked
        if row.problem is None and (entity is None or row.sequence_nr < entity.first):
            # It precedes all waiting events, so it need not wait.
            self.late += 1
            return BatchStep(self._encoder.mark_late(row), page.window, None)
        return self._park(row, page, ordered=ordered)

    def _is_repeat(self, row: EncodedRow[R]) -> bool:
        """Return whether a row with an earlier event's number is that event."""
        if not self._settings.writers_reuse_numbers:
            return True
        return row.source is not None and row.source in self._recent

    def _remember(self, rows: Iterable[JournalRow]) -> None:
        if self._settings.writers_reuse_numbers:
            self._recent.add(rows)

    def _park_reused(self, row: EncodedRow[R], page: PageRead[R]) -> BatchStep[R] | None:
        if row.problem is None and not row.records:
            return BatchStep(row, page.window, None)  # it goes to no topic
        problem = f"event {row.persistence_id!r}/{row.sequence_nr} cannot be sent: {REUSED_NUMBER}"
        return self._park(row._replace(problem=row.problem or problem), page, ordered=False)

    def _park(self, row: EncodedRow[R], page: PageRead[R], *, ordered: bool) -> BatchStep[R] | None:
        if row.is_partial:
            self.halt = self._in_some_topics(row)
            return None
        if self._parking.blocking(row) is None and self._settings.on_poison == "stop":
            self.halt = self._unsendable(row.problem or "")
            return None
        head = self._dedupe.head(row.persistence_id)
        order_from = row.sequence_nr if ordered or head is None else head + 1
        step = self._parking.park(row, max(order_from, self._lost_head(row) + 1), page)
        if isinstance(step.row, EncodedRow) and step.row.problem is not None:
            self.halt = self._unsendable(step.row.problem)
            return None
        return step

    def _lost_head(self, row: EncodedRow[R]) -> int:
        """Return the highest number that a restore has undone; else one below the row's."""
        return self._lost.get(row.persistence_id, row.sequence_nr - 1)

    def _unsendable(self, problem: str) -> OperatorError:
        return OperatorError(
            f"journal {self._settings.journal}: {problem}",
            "correct the configuration, the topic's limits or, unless it is read from a log, the "
            "event in the journal; for parked entities, see `bridge dlq list`; "
            "nothing was skipped, everything before it is published",
            code="event-unsendable",
        )

    def _in_some_topics(self, row: EncodedRow[R]) -> OperatorError:
        what = f"event {row.persistence_id!r}/{row.sequence_nr} has to wait for a parked one"
        hint = "add `--if-unknown publish`, which parks it, so that its release repeats it there"
        if row.problem and self._parking.blocking(row) is None:
            what = row.problem
            hint = f"correct the configuration, the topic's limits or the event, or {hint}"
        return OperatorError(
            f"journal {self._settings.journal}: {what}; it is not parked, because one of its "
            "topics has it already",
            hint,
            code="event-unsendable",
        )

    def _out_of_order(self, row: EncodedRow[R], result: DedupeResult) -> OperatorError:
        head = self._dedupe.head(row.persistence_id)
        return OperatorError(
            f"journal {self._settings.journal}: event {row.persistence_id!r}/{row.sequence_nr} "
            f"became visible after {head} of the same entity ({result.value})",
            "a writer probably spreads one entity's events over several connections and commits "
            "them out of order; `on_inversion: late` publishes such events marked bridge_late",
            code="event-order",
        )
