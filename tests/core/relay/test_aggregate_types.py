"""Aggregates of different types that have the same id are parked and released separately."""

import pytest

from bridge.core.model.parking import ParkedEntity, ReleaseRequest
from bridge.core.model.rows import JournalRow, UnreadableRow
from bridge.core.relay.effects import ParkedRead
from bridge.records.topic_names import TopicNames
from tests.core.relay.harness import TOPIC, Harness, at, page, row

_SHARED = ("Vendor", "Supplier")


def _row(number, *tags, problem=None):
    source = JournalRow("1", number, b"{}", tags, 0, None, None, (), (number,))
    return row(number, "1", problem=problem)._replace(source=source)


class _Queue:
    def __init__(self, *parked, separately=lambda tag: tag not in _SHARED):
        self._accumulator = Harness(parks_separately=separately).machine.accumulator
        self._accumulator.load(parked)
        self._accumulator.reset(at(0))

    def accept(self, *rows):
        self._accumulator.accept(page(*rows))
        return self._commit()

    def release(self, aggregate_type, *rows, discard=None):
        request = ReleaseRequest("1", "r", discard, "me", "", 0, aggregate_type)
        assert self._accumulator.release(request, ParkedRead(rows, False, None, (TOPIC,), 1000))
        return self._commit()

    def waiting(self):
        self._accumulator.reset(at(0))  # only the committed state remains
        return {key: entity.waiting for key, entity in self._accumulator.parked.items()}

    def _commit(self):
        sent = []
        while batch := self._accumulator.take():
            self._accumulator.committed(batch.steps)
            sent += [record for step in batch.steps for record in step.row.records]
        return sent


def test_other_types_pass_a_parked_one_and_are_not_released_with_it():
    queue, rows = _Queue(), [_row(2, "Customer"), _row(3, "Order"), _row(4, "Vendor")]
    sent = queue.accept(_row(1, "Order", problem="null"), *rows)
    assert sent == ["dlq 1/1", "1/2", "dlq 1/3", "1/4"]
    assert queue.waiting() == {("1", "Order"): ((1, 1), (3, 3))}
    assert queue.release("Order", _row(1, "Order"), *rows[:2]) == ["1/1", "1/3"]
    assert queue.accept(_row(5, "Order")) == ["1/5"]


def test_two_parked_types_are_released_independently():
    queue, stuck = _Queue(), _row(1, "Order", problem="null")
    rows = [_row(2, "Customer", problem="null"), _row(3, "Order"), _row(4, "Customer")]
    queue.accept(stuck, *rows)
    assert queue.release("Order", stuck, *rows) == []
    assert queue.release("Customer", *rows, discard=2) == ["discarded 1/2", "1/4"]
    assert queue.waiting() == {("1", "Order"): ((1, 1), (3, 3))}


def test_an_id_that_is_parked_as_a_whole_holds_up_all_types():
    queue = _Queue(ParkedEntity("1", ((1, 1),), 1, "null", 0))
    assert queue.accept(_row(2, "Customer")) == ["dlq 1/2"]
    assert queue.release(None, _row(1, "Order"), _row(2, "Customer")) == ["1/1", "1/2"]


def _without_readable_tags():
    one = _row(3, "Invoice", problem="its tags")
    return one._replace(source=UnreadableRow.of(one.source, "its tags", tags_known=False))


@pytest.mark.parametrize(
    "untyped",
    [
        _row(3, "Vendor", problem="null"),
        _row(3, "Invoice", "Order"),
        _row(3, "x" * 256, problem="null"),
        _without_readable_tags(),
    ],
)
def test_an_event_without_a_separate_type_merges_the_parked_types(untyped):
    queue = _Queue()
    queue.accept(_row(1, "Order", problem="null"), _row(2, "Customer", problem="null"), untyped)
    assert queue.waiting() == {"1": ((1, 3),)}
    fixed = [_row(1, "Order"), _row(2, "Customer"), _row(3, "Order")]
    assert queue.release(None, *fixed) == ["1/1", "1/2", "1/3"]


def test_an_event_whose_type_was_corrected_is_released_late():
    queue = _Queue()
    queue.accept(_row(1, "Custmer", problem="no topic"), _row(2, "Customer"))
    assert queue.release("Custmer", _row(1, "Customer")) == ["1/1 late"]


def test_a_type_that_has_lost_its_own_topic_holds_up_the_id_and_is_released_late():
    queue = _Queue(ParkedEntity("1", ((1, 1),), 1, "null", 0, "Vendor"))
    assert queue.accept(_row(3, "Supplier")) == ["dlq 1/3"]
    assert queue.release(None, _row(1, "Vendor"), _row(3, "Supplier")) == ["1/1 late", "1/3"]


def test_tags_of_other_layouts_are_not_types():
    queue = _Queue(separately=None)
    assert queue.accept(_row(1, "a", problem="null"), _row(2, "b")) == ["dlq 1/1", "dlq 1/2"]


@pytest.mark.parametrize(
    ("routing", "own"),
    [
        ({}, "abc"),
        ({"mapping": {"a": "x"}}, "abc"),
        ({"mapping": {"a": "x", "b": "x"}}, "c"),
        ({"mapping": {"a": "t.b"}}, "c"),
        ({"mapping": {"a": "t.b", "b": "t.a"}}, "abc"),
        ({"exclude": ("a",)}, "abc"),
        ({"exclude": ("a",), "everything": "all"}, ""),
    ],
)
def test_which_types_have_their_own_topic(routing, own):
    names = TopicNames(app="shop", journal="orders", template="t.{tag}", **routing)
    assert "".join(filter(names.has_own_topic, "abc")) == own
