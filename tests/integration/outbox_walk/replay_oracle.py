"""Judges the target of a replay, and the counts that the command has printed.

The target has each event at most once, in its key's order. A count covers each event that it lacks,
as long as a row or a record shows that the event existed.
"""

from collections import Counter
from itertools import combinations

from tests.integration.outbox_walk.ledger import MARKED, Event, Ledger
from tests.integration.outbox_walk.oracle import Decision, Delivery
from tests.integration.outbox_walk.table import WalkedOutbox

_REASONS_OF_ROWS = ("parked", "discarded", "repeated", "unavailable")
_REASONS_OF_UNROUTED_ROWS = ("without_topic", "parked", "unavailable")
_MARKED_ROW_IS_UNCOUNTED = "the poller's row is neither replayed nor counted"


class ReplayOracle:
    """Judges one replay of the whole journal to a new topic.

    Args:
        replayed: the target's records.
        counts: the command's JSON.
    """

    def __init__(
        self, outbox: WalkedOutbox, ledger: Ledger, replayed: list[Delivery], counts: dict
    ) -> None:
        self._outbox = outbox
        self._ledger = ledger
        self._replayed = replayed
        self._counts = counts
        self._copies = Counter(delivery.number for delivery in replayed)

    def judge_records(self, decision: Decision | None) -> None:
        twice = [number for number, copies in self._copies.items() if copies > 1]
        assert not twice, f"the events {twice} are replayed twice"
        assert self._counts["sent"] == len(self._replayed), "`sent` is not what the target has"
        events = []
        for delivery in self._replayed:
            if delivery.number == MARKED:
                continue
            assert delivery.number >= 0, "a rolled-back event is replayed"
            event = self._ledger.events[delivery.number]
            assert delivery.stream.key == event.stream.key, f"event {event.number} has another key"
            assert delivery.is_tombstone == event.is_tombstone, f"event {event.number} differs"
            events.append(event)
        for first, second in combinations(events, 2):
            if first.stream.key == second.stream.key and second.number < first.number:
                is_excused = self._may_follow(second, first, decision)
                assert is_excused, f"event {second.number} is replayed after event {first.number}"

    def judge_marked_row(self, *, includes_sent: bool) -> None:
        has_row = MARKED in self._outbox.numbers_in_table()
        if MARKED in self._copies:
            assert includes_sent, "the poller's row is replayed without --include-sent"
        elif has_row and self._outbox.topics[0] not in self._outbox.included:
            included = self._outbox.included
            unrouted = [e for e in self._ledger.events if e.stream.topic not in included]
            stored = sum(event.has_row for event in unrouted)
            counted = sum(self._counts[reason] for reason in _REASONS_OF_UNROUTED_ROWS)
            assert self._counts["marked_sent"] or counted > stored, _MARKED_ROW_IS_UNCOUNTED
        elif has_row and not includes_sent:
            assert self._counts["marked_sent"] == 1, _MARKED_ROW_IS_UNCOUNTED
        elif has_row:
            assert self._counts["unavailable"], _MARKED_ROW_IS_UNCOUNTED

    def judge_absences(self, retained: list[Delivery]) -> None:
        """Compare the counts with the absent events; `retained` are the journal's records."""
        included = self._outbox.included
        with_record = {record.number for record in retained if record.stream.topic in included}
        absent = [event for event in self._ledger.events if event.number not in self._copies]
        stored = [event for event in absent if event.has_row]
        unrouted = [event for event in stored if event.stream.topic not in included]
        routed = [event for event in stored if event.stream.topic in included]
        deleted = [event for event in absent if not event.has_row and event.number in with_record]
        self._require_count(unrouted, *_REASONS_OF_UNROUTED_ROWS)
        self._require_count(routed, *_REASONS_OF_ROWS)
        self._require_count(stored, "without_topic", *_REASONS_OF_ROWS)
        self._require_count(deleted, "deleted", "unavailable")
        self._require_count([*routed, *deleted], "deleted", *_REASONS_OF_ROWS)
        if routed or deleted:
            assert not self._counts["complete"], "the replay lacks events, but is called complete"

    def _require_count(self, absent: list[Event], *reasons: str) -> None:
        counted = sum(self._counts[reason] for reason in reasons)
        numbers = [event.number for event in absent]
        assert counted >= len(absent), f"the replay lacks {numbers}, but {reasons} count {counted}"

    def _may_follow(self, event: Event, later: Event, decision: Decision | None) -> bool:
        """A replay keeps the order of the sequence numbers, even where bridge gave them late."""
        if event.is_misplaced:
            return True
        is_unordered = not event.is_listed_before(later)
        if is_unordered and decision is not None and decision.answer == "publish":
            return True
        if is_unordered and event.may_be_listed and later.may_be_listed:
            return True
        is_renumbered = event.has_lost_its_topic or event.may_be_late or event.may_be_skipped
        return is_renumbered and event.stream.topic != later.stream.topic
