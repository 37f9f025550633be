"""Contract tests for stores without an order whose application deletes events after snapshots.

Subclasses provide the fixture `subject`, with `compact(pid, last)`, with `undelete(pid, last)`,
which lowers the recorded deletion, and with `init_again()`, which acts as a first `bridge init`.
"""

from collections import Counter
from random import Random

import pytest

from tests.contracts.journal import NARROW
from tests.contracts.journal_subject import Reading, keys
from tests.logs.capture import capture_logs
from tests.waiting import wait_until

__all__ = ["DeletedBeforeInitContract", "RecordedDeletionsContract", "published_without_loss"]


class _Relay:
    """A reader that notes what it publishes, and what it reports as lost."""

    def __init__(self, subject):
        self._reading = Reading(subject, NARROW)
        self.published = []
        self.reported = []

    @property
    def position(self):
        return self._reading.cursor.position

    def step(self):
        """Read and commit a page; return whether the relay has caught up."""
        with capture_logs() as logs:
            page = self._reading.page()
        self.published += keys(page.rows)
        for line in logs:
            assert line["event"] != "events_given_up", line
            if line["event"] == "deleted_unpublished":
                numbers = range(line["first"], line["last"] + 1)
                self.reported += [(line["persistence_id"], number) for number in numbers]
        return page.drained and not page.pending

    def catch_up(self):
        self._reading.restart()
        wait_until(lambda: any(self.step() for _ in range(20)), 90, "the relay has caught up")


def published_without_loss(subject):
    """Return what a new relay publishes, and assert that it reports nothing."""
    relay = _Relay(subject)
    relay.catch_up()
    assert relay.reported == []
    return relay.published


def _history(pid, first, last):
    return [(pid, number) for number in range(first, last + 1)]


def _compact_before_init(subject):
    subject.commit(*_history("kept", 1, 5), *_history("wiped", 1, 4))
    subject.compact("kept", 4)
    subject.compact("wiped", 4)
    subject.init_again()


class DeletedBeforeInitContract:
    def test_events_that_were_deleted_before_init_are_no_loss(self, subject):
        _compact_before_init(subject)
        health = subject.health()
        assert not list(health.unpublished_deletions(has_heads=False, has_baseline=False))
        relay = _Relay(subject)
        relay.catch_up()
        subject.commit(("wiped", 5))
        relay.catch_up()
        assert (relay.published, relay.reported) == ([("kept", 5), ("wiped", 5)], [])
        assert (relay.position.tally.deleted, relay.position.tally.given_up) == (0, 0)

    def test_the_notes_of_init_hide_no_event_that_a_restore_has_brought_back(self, subject):
        subject.commit(*_history("p", 1, 5))
        subject.compact("p", 4)
        subject.init_again()
        subject.undelete("p", 2)
        subject.commit(*_history("p", 3, 4))
        relay = _Relay(subject)
        relay.catch_up()
        assert (relay.published, relay.reported) == (_history("p", 3, 5), [])


class RecordedDeletionsContract(DeletedBeforeInitContract):
    """For layouts that record how far they have deleted.

    Attributes:
        has_feed: the store keeps deleted events in a feed.
    """

    has_feed = False

    def test_events_from_before_init_that_are_deleted_after_it_are_reported(self, subject):
        subject.commit(*_history("kept", 1, 5), *_history("wiped", 1, 4))
        subject.compact("kept", 2)
        subject.init_again()
        subject.compact("kept", 4)
        subject.compact("wiped", 4)
        lost = [("kept", 3, 4), ("wiped", 1, 4)]
        unpublished = subject.health().unpublished_deletions(has_heads=False, has_baseline=False)
        assert sorted(unpublished) == lost
        relay = _Relay(subject)
        relay.catch_up()
        assert relay.published == [("kept", 5)]
        assert sorted(relay.reported) == [event for run in lost for event in _history(*run)]

    def test_deleted_events_are_published_from_the_feed_or_reported_once(self, subject):
        _compact_before_init(subject)
        relay = _Relay(subject)
        relay.catch_up()
        events = [*_history("kept", 6, 7), *_history("new", 1, 2), *_history("wiped", 5, 8)]
        subject.commit(*events)
        for pid, last in (("kept", 7), ("new", 2), ("wiped", 7)):
            subject.compact(pid, last)
        unpublished = subject.health().unpublished_deletions(has_heads=True, has_baseline=True)
        assert sorted(unpublished) == [("kept", 6, 7), ("new", 1, 2), ("wiped", 5, 7)]
        relay.catch_up()
        relay.catch_up()
        lost = [] if self.has_feed else events[:-1]
        assert sorted(relay.reported) == lost
        assert sorted(relay.published[1:]) == [event for event in events if event not in lost]
        assert relay.position.tally.deleted == len(lost)
        assert not list(subject.health().unpublished_deletions(has_heads=True, has_baseline=True))

    @pytest.mark.parametrize(
        "seed", [0, *(pytest.param(n, marks=pytest.mark.slow) for n in (1, 2))]
    )
    def test_each_event_since_init_is_published_or_counted_and_no_other(self, subject, seed):
        rng, last, written = Random(seed), Counter(), []

        def write_and_compact(pid):
            events = _history(pid, last[pid] + 1, last[pid] + rng.randint(2, 4))
            subject.commit(*events)
            last[pid] = events[-1][1]
            subject.compact(pid, last[pid] - rng.choice((0, 1)))
            return events

        for pid in "abc":
            subject.commit(*_history(pid, 1, 3))
            subject.compact(pid, 3)
            last[pid] = 3
        subject.init_again()
        relay = _Relay(subject)
        for pid in "ad":  # before the relay has read anything
            written += write_and_compact(pid)
        for _ in range(12):
            written += write_and_compact(rng.choice("abde"))
            for _ in range(rng.choice((0, 1, 5))):
                relay.step()
        relay.catch_up()
        assert sorted(relay.published + relay.reported) == sorted(written)
        assert relay.position.tally.deleted == len(relay.reported)
