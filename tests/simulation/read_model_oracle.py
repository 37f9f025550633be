"""The ground truth of the read model, against which it is checked after every commit."""

from collections import Counter, defaultdict
from collections.abc import Callable, Container, Iterable, Mapping

from bridge.core.projection.offsets import IncomingEvent

__all__ = ["ALL_TOPICS", "Delivered", "ReadModelOracle", "Rows"]

ALL_TOPICS = "*"
"""Stands in place of a topic for an entity's events from all of them."""


class Delivered(int):
    """An event's number in the journal, with what the handler was told about the event."""

    sequence_nr = 0
    late = replayed = False


Rows = Mapping[tuple[str, str], tuple[Delivered, ...]]
"""The read model: the events in the order applied, by topic and entity."""


class ReadModelOracle:
    """Knows which events the read model must get, and in which order.

    Args:
        require: reports a violated invariant.
        created_again: the entities whose sequence numbers repeat.

    Attributes:
        unapplied: published events that the read model still lacks.
    """

    def __init__(
        self,
        counts: Counter[str],
        require: Callable[[bool, str], None],
        created_again: Container[str] = (),
    ) -> None:
        self._created_again = created_again
        self._may_be_late: set[tuple[str, int]] = set()
        self._counts = counts
        self._require = require
        self.unapplied: set[tuple[str, int]] = set()
        self._published: dict[tuple[str, str], tuple[int, ...]] = defaultdict(tuple)
        self._expected = self._published.copy()
        self._passed_events: Counter[tuple[str, str]] = Counter()
        self._passed: dict[tuple[str, int], int] = {}
        self._applied: Rows = {}
        self._before_reset: dict[tuple[str, str], set[int]] = defaultdict(set)

    def publish(self, topic: str, entity: str, number: int, may_be_late: bool) -> None:
        """Record an event in the topic that the projection takes it from."""
        if may_be_late:
            self._may_be_late.add((entity, number))
        self._published[topic, entity] += (number,)
        self._expected[topic, entity] += (number,)
        self.unapplied.add((entity, number))

    def advance(self, place: tuple[str, int], events: Iterable[IncomingEvent]) -> None:
        """Check that a partition's offset passes each event once, and in order."""
        for event in events:
            after = event.offset > self._passed.get(place, -1)
            self._require(after, f"offset {event.offset} of {place} was passed after a later one")
            self._passed[place] = event.offset
            self._passed_events[place[0], event.key.entity.decode()] += 1

    def commit(self, rows: Rows) -> None:
        """Check that each entity has got the first of its events, once each and in order.

        That is the topic's order. Events that were passed but not applied are dead letters, among
        which a late one takes the place of its sequence number.
        """
        lacking: set[tuple[str, int]] = set()
        for key in [*self._published, *rows.keys() - self._published.keys()]:
            applied, published = rows.get(key, ()), self._expected.get(key, ())
            if key[0] == ALL_TOPICS:
                self._check_merged(key[1], applied)
                continue
            if key[1] in self._created_again:  # its dead letters are in the order of their numbers
                published = (*dict.fromkeys(n for n in applied if n in published), *published)
                published = tuple(dict.fromkeys(published))
            if applied != published[: len(applied)]:
                self._require(False, f"{key} has applied {applied} of {published}")
            for number in applied[len(self._applied.get(key, ())) :]:
                is_right = number.replayed == (number in self._before_reset[key])
                if not is_right and key[1] not in self._created_again:
                    self._require(False, f"{key} has got {number} with replayed={number.replayed}")
            lacking.update((key[1], number) for number in published[len(applied) :])
            if (passed := self._passed_events[key]) > len(applied):
                waiting = sorted(published[len(applied) : passed])
                self._expected[key] = (*applied, *waiting, *published[passed:])
        self._require(lacking <= self.unapplied, "a commit has undone applied events")
        self._counts["events_applied"] += len(self.unapplied - lacking)
        self.unapplied, self._applied = lacking, dict(rows)

    def _check_merged(self, entity: str, applied: tuple[Delivered, ...]) -> None:
        """Check that events are in order across topics, or flagged as late for a reason."""
        for at in range(len(self._applied.get((ALL_TOPICS, entity), ())), len(applied)):
            event, earlier = applied[at], applied[:at]
            where = f"{entity} has got {event} after {earlier}"
            if not event.late:
                is_ahead = all(one.late or one.sequence_nr < event.sequence_nr for one in earlier)
                self._require(is_ahead, f"{where}, and not as late")
            elif entity in self._created_again:
                self._counts["created_again"] += 1
            else:
                self._require((entity, event) in self._may_be_late, f"{where}, as late")

    def reset(self, rows: Rows) -> None:
        """Check that a reset has emptied the read model, and expect every event again."""
        self._require(not rows, f"{rows} has survived a reset")
        for key, numbers in self._applied.items():
            self._before_reset[key].update(numbers)
        self._applied = {}
        self._passed.clear()
        self._passed_events.clear()
        self._expected = self._published.copy()
        self.unapplied = {(key[1], n) for key, numbers in self._published.items() for n in numbers}
