"""Judges the journal's topics by the ledger.

Each committed event is published once and in its key's order, or it is parked, or its row is gone
and a later command has reported a loss. Each key of a compacted topic ends on its last commit.
An operator's answer to `--if-unknown` excuses only the streams that the command has named, and only
the faults which that answer can cause.

Records are judged as they appear and are remembered, so compaction hides no fault.
"""

import json
import re
from dataclasses import dataclass
from operator import attrgetter
from typing import NamedTuple, Self

from tests.hostile.events import Record
from tests.integration.outbox_walk.ledger import MARKED, Event, Ledger, Stream
from tests.integration.outbox_walk.table import WalkedOutbox


@dataclass(frozen=True)
class Decision:
    """An answer to `--if-unknown`, and the kind and stream of each doubt that a report named."""

    answer: str
    doubts: frozenset[tuple[str, Stream]]

    def covers(self, answer: str, kind: str, stream: Stream) -> bool:
        return answer == self.answer and (kind, stream) in self.doubts


_NO_DECISION = Decision("", frozenset())


class Delivery(NamedTuple):
    """A record, with the number of its event in the ledger."""

    number: int
    stream: Stream
    position: tuple[str, int, int]
    ce_id: bytes
    sequence_nr: int
    is_late: bool
    is_tombstone: bool

    @classmethod
    def of(cls, record: Record) -> Self:
        headers = dict(record.headers)
        number = int(headers["n"])
        is_tombstone = record.value is None
        assert is_tombstone or json.loads(record.value)["n"] == number, "another event's payload"
        return cls(
            number=number,
            stream=Stream(record.topic, record.key.decode()),
            position=(record.topic, record.partition, record.offset),
            ce_id=headers["ce_id"],
            sequence_nr=int(headers["ce_sequence"]),
            is_late="bridge_late" in headers,
            is_tombstone=is_tombstone,
        )


class Oracle:
    """`retained` has the records that the topics held at the last judgement."""

    def __init__(self, outbox: WalkedOutbox, ledger: Ledger) -> None:
        self._outbox = outbox
        self._ledger = ledger
        self._history: list[Delivery] = []
        self.retained: list[Delivery] = []

    def judge_new_records(self, decision: Decision | None = None) -> None:
        """Judge the records since the last call, which a command with this `decision` wrote."""
        decision = decision or _NO_DECISION
        self.retained = sorted(map(Delivery.of, self._outbox.records()), key=attrgetter("position"))
        known = {delivery.position for delivery in self._history}
        added = [delivery for delivery in self.retained if delivery.position not in known]
        if added:
            shown = (f"{new.number}{' (late)' * new.is_late}" for new in added)
            self._ledger.note(f"published: {', '.join(shown)}", 2)
        for delivery in added:
            self._judge_record(delivery, decision)
            self._history.append(delivery)
            self._ledger.events[delivery.number].is_published = True
        for stream in {delivery.stream for delivery in added}:
            if stream.topic in self._outbox.compacted:
                self._judge_last_record(stream, decision)
        for event in self._ledger.events:
            event.may_be_skipped |= self._may_skip(event, decision)

    def forget_topic(self, topic: str) -> None:
        """Note that a topic was deleted. Events whose rows were cleaned up go with it."""
        self._history = [delivery for delivery in self._history if delivery.stream.topic != topic]
        self.retained = [delivery for delivery in self.retained if delivery.stream.topic != topic]
        for event in self._ledger.events:
            if event.stream.topic == topic:
                event.is_published = False
                event.has_lost_its_topic = True
                event.may_be_lost |= event.is_cleaned

    def judge_clean_up(self, deleted: set[int]) -> None:
        """The clean-up may delete a row only if the topics no longer need it."""
        self.judge_new_records()
        for number in sorted(deleted - {MARKED}):
            event = self._ledger.events[number]
            is_settled = event.is_published or event.may_be_skipped or self._is_superseded(event)
            assert is_settled, f"the clean-up has deleted the unpublished row {number}"
            event.is_cleaned = True

    def judge_absences(self) -> None:
        """Judge the events without a record, once bridge has nothing left to publish."""
        parked = self._outbox.bridge.call("dlq", "list")
        unreported = [
            event.number
            for event in self._ledger.events
            if not event.is_published and not self._may_be_absent(event, parked)
        ]
        assert not unreported, f"the events {unreported} are lost without a report"

    # One record.

    def _judge_record(self, delivery: Delivery, decision: Decision) -> None:
        assert delivery.number >= 0, "an event was rolled back, or the poller had sent it"
        event = self._ledger.events[delivery.number]
        name = f"event {event.number}"
        assert delivery.stream == event.stream, f"{name} has another key or topic"
        assert delivery.is_tombstone == event.is_tombstone, f"{name} has another payload"
        may_repeat = self._may_repeat(event, decision)
        assert may_repeat or not event.is_published, f"{name} is published twice"
        assert not self._reuses_ce_id(delivery), f"{name} has another event's ce_id"
        earlier_records = self._history_of(event.stream)
        is_rising = all(earlier.sequence_nr < delivery.sequence_nr for earlier in earlier_records)
        may_be_lower = delivery.is_late or self._has_lost_its_tombstone(event)
        assert is_rising or may_be_lower, f"{name} has a lower sequence number"
        overtakers = [later for later in self._ledger.after(event) if later.is_published]
        is_compacted = event.stream.topic in self._outbox.compacted
        for later in overtakers:
            if is_compacted and self._is_taken_for_new(later, decision):
                continue  # by the operator's answer, the later event has no record yet
            is_excused = (event.is_published and may_repeat) or self._may_follow(delivery, later)
            is_decided = decision.covers("publish", "unknown_order", event.stream)
            assert is_excused or is_decided, f"{name} follows event {later.number}"
            event.is_misplaced = True

    def _may_repeat(self, event: Event, decision: Decision) -> bool:
        """Only an event whose record does not identify its row, or has gone, can look new."""
        if self._is_taken_for_new(event, decision):
            return True
        if any(old.number == event.number and old in self.retained for old in self._history):
            return False
        is_decided = decision.covers("publish", "unknown_order", event.stream)
        return is_decided or self._has_lost_its_tombstone(event)

    def _is_taken_for_new(self, event: Event, decision: Decision) -> bool:
        """A trigger's record has no id of its row, so without a time it never identifies one."""
        has_content_alone = event.time is None and not self._outbox.variant.reads_log
        is_doubtful = event.is_changed or has_content_alone
        return is_doubtful and decision.covers("publish", "unknown_id", event.stream)

    def _has_lost_its_tombstone(self, event: Event) -> bool:
        """A documented limit: neither the table nor the topic shows that the key was deleted."""
        retained = {delivery.number for delivery in self.retained}
        return any(
            later.is_tombstone and later.is_deleted and later.number not in retained
            for later in self._ledger.after(event)
            if later.is_published
        )

    def _reuses_ce_id(self, delivery: Delivery) -> bool:
        """A restored trigger gives out the numbers of lost events again."""
        same = [earlier for earlier in self._history if earlier.ce_id == delivery.ce_id]
        if not self._ledger.was_restored:
            return any(earlier.number != delivery.number for earlier in same)
        is_in_topic = any(earlier.stream.topic == delivery.stream.topic for earlier in same)
        return is_in_topic and not delivery.is_late

    def _may_follow(self, delivery: Delivery, later: Event) -> bool:
        """Return whether a record may follow that of a later event of its stream."""
        event = self._ledger.events[delivery.number]
        are_listed = event.may_be_listed and later.may_be_listed
        if are_listed and not event.is_listed_before(later):
            return True
        if event.stream.topic in self._outbox.compacted:
            return self._has_lost_its_tombstone(event)
        # A row's record went with a deleted topic, and a first re-anchor reported that it could not
        # find the row. A later one publishes it after all earlier records and, from the log,
        # without `bridge_late`.
        has_come_back = event.has_lost_its_topic and event.may_be_lost
        return delivery.is_late or event.may_be_late or event.may_be_skipped or has_come_back

    # One stream.

    def _judge_last_record(self, stream: Stream, decision: Decision) -> None:
        """A compacted key ends on the newest of its published events.

        `judge_absences` covers the newer ones, so together they prove that it ends on its last
        commit.
        """
        last = self._ledger.events[self._history_of(stream)[-1].number]
        newest = [event for event in self._ledger.of_stream(stream) if event.is_published][-1]
        if last is newest or (last.is_tombstone and newest.is_tombstone):
            return
        is_repeat = self._is_taken_for_new(last, decision)
        is_decided = is_repeat or decision.covers("publish", "unknown_order", stream)
        is_excused = is_decided or self._has_lost_its_tombstone(last)
        assert is_excused, f"key {stream.key} ends on event {last.number}, not on {newest.number}"

    def _history_of(self, stream: Stream) -> list[Delivery]:
        return [delivery for delivery in self._history if delivery.stream == stream]

    # Events without a record.

    def _may_skip(self, event: Event, decision: Decision) -> bool:
        kinds = ("unknown_id", "unknown_order")
        is_named = any(decision.covers("skip", kind, event.stream) for kind in kinds)
        return (is_named or self._may_look_superseded(event, decision)) and not event.is_published

    def _may_look_superseded(self, event: Event, decision: Decision) -> bool:
        """With `publish`, the table's order decides whether a tombstone or a value is the last."""
        if not decision.covers("publish", "unknown_order", event.stream):
            return False
        return any(
            other.has_row
            and other.is_tombstone != event.is_tombstone
            and other.number < event.number
            and not other.is_listed_before(event)
            for other in self._ledger.of_stream(event.stream)
        )

    def _is_superseded(self, event: Event) -> bool:
        """Return whether a compacted key has a later state, or is rightly without any."""
        if event.stream.topic not in self._outbox.compacted:
            return False
        later_events = self._ledger.after(event)
        if any(later.is_published for later in later_events):
            return True
        records = self._history_of(event.stream)
        has_state = bool(records) and not records[-1].is_tombstone
        return not has_state and any(other.is_tombstone for other in (event, *later_events))

    def _may_be_absent(self, event: Event, parked: str) -> bool:
        """After a filter or the deletion of a topic, the operator has only the row to rely on."""
        is_given_up = event.is_deleted and (event.may_be_late or event.has_lost_its_topic)
        is_left_out = event.may_be_superseded and self._is_superseded(event)
        is_parked = re.search(rf"(?m)^\W*{event.stream.key}\b", parked) is not None
        return event.may_be_lost or event.may_be_skipped or is_given_up or is_left_out or is_parked
