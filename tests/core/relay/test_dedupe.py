"""The dedupe window, compared with an unbounded set of all sequence numbers."""

from collections import OrderedDict

from hypothesis import given
from hypothesis import strategies as st

from bridge.core.relay.dedupe import MAX_HOLES, DedupeResult, DedupeWindow

_ENTITIES = st.sampled_from([f"e{i}" for i in range(8)])
_NUMBERS = st.one_of(st.integers(1, 12), st.integers(1, 4 * MAX_HOLES))
_SIGHTINGS = st.lists(st.tuples(_ENTITIES, _NUMBERS), max_size=150)


@given(sightings=_SIGHTINGS, max_entities=st.integers(1, 8))
def test_results_agree_with_all_numbers_seen_since_the_last_eviction(
    sightings: list[tuple[str, int]], max_entities: int
) -> None:
    heads, seen = DedupeWindow(max_entities), dict[str, set[int]]()
    recent: OrderedDict[str, None] = OrderedDict()
    for entity, number in sightings:
        head = heads.head(entity)
        assert head is not None or entity not in recent, "one of the last used was forgotten"
        numbers = set() if head is None else seen[entity]
        verdict = heads.observe(entity, number)
        assert (verdict is DedupeResult.NEXT) == (head is None or number > head)
        if verdict is DedupeResult.DUPLICATE:
            assert number in numbers
        if verdict is DedupeResult.INVERTED:
            assert number not in numbers
            assert number < max(numbers)
        seen[entity] = numbers | {number}
        recent[entity] = None
        recent.move_to_end(entity)
        while len(recent) > max_entities:
            recent.popitem(last=False)


@given(numbers=st.lists(st.integers(1, MAX_HOLES), min_size=1, max_size=100))
def test_results_are_exact_within_the_window(numbers: list[int]) -> None:
    heads, seen = DedupeWindow(1), {0}
    heads.observe("e", 0)
    for number in numbers:
        expected = (
            DedupeResult.DUPLICATE
            if number in seen
            else DedupeResult.NEXT
            if number > max(seen)
            else DedupeResult.INVERTED
        )
        assert heads.observe("e", number) is expected
        seen.add(number)


@given(entities=st.lists(st.integers(0, 500), max_size=300), max_entities=st.integers(1, 20))
def test_memory_is_bounded_by_twice_the_entities(entities: list[int], max_entities: int) -> None:
    heads = DedupeWindow(max_entities)
    for entity in entities:
        heads.observe(str(entity), 1)
    known = [entity for entity in set(entities) if heads.head(str(entity)) is not None]
    assert min(len(set(entities)), max_entities) <= len(known) <= 2 * max_entities


def test_a_number_below_too_many_holes_is_unknown_not_a_duplicate() -> None:
    heads = DedupeWindow(1)
    heads.observe("e", 1)
    heads.observe("e", MAX_HOLES + 3)
    assert heads.observe("e", 1) is DedupeResult.UNKNOWN
    assert heads.observe("e", MAX_HOLES + 2) is DedupeResult.UNKNOWN
    assert heads.observe("e", MAX_HOLES + 3) is DedupeResult.DUPLICATE


def test_a_repeated_number_below_the_first_known_one_is_a_duplicate() -> None:
    heads = DedupeWindow(1)
    verdicts = [heads.observe("e", number) for number in (5, 3, 3, 2, 3, 5)]
    unknown, duplicate = DedupeResult.UNKNOWN, DedupeResult.DUPLICATE
    assert verdicts == [DedupeResult.NEXT, unknown, duplicate, unknown, duplicate, duplicate]


def test_a_repeated_out_of_order_event_is_a_duplicate() -> None:
    heads = DedupeWindow(1)
    verdicts = [heads.observe("e", number) for number in (5, 7, 6, 6, 8)]
    expected = [
        DedupeResult.NEXT,
        DedupeResult.NEXT,
        DedupeResult.INVERTED,
        DedupeResult.DUPLICATE,
        DedupeResult.NEXT,
    ]
    assert verdicts == expected


def test_nothing_is_known_after_clearing() -> None:
    heads = DedupeWindow(1)
    heads.observe("e", 5)
    heads.observe("f", 5)
    heads.clear()
    assert (heads.head("e"), heads.head("f")) == (None, None)
    assert heads.observe("e", 3) is DedupeResult.NEXT
