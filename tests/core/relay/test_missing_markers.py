"""Which records without a transaction marker were committed, by their transaction ids."""

import pytest

from bridge.core.relay.missing_markers import (
    InvisibleRecord,
    TransactionId,
    committed_but_invisible,
    last_committed_cursor,
)

_LAST = TransactionId(7, 3)


def _tail(text: str) -> list[InvisibleRecord[str]]:
    """``7.2:a b`` is a transaction with two records; a first record without an id is foreign."""
    found = []
    for word in text.split():
        name, _, record = word.rpartition(":")
        producer, _, number = name.partition(".")
        found.append(
            InvisibleRecord(TransactionId(int(producer), int(number)) if name else None, record)
        )
    return found


@pytest.mark.parametrize(
    ("tail", "committed"),
    [
        ("", ""),
        ("7.3:a b", "a b"),  # the last one
        ("7.2:a 7.3:b", "a b"),  # and one before it
        ("7.4:a b", ""),  # one that was begun after it
        ("7.3:a 7.4:b", "a"),
        ("6.9:a", ""),  # of an earlier producer: already recovered
        ("6.9:a 7.0:b", "b"),
        ("8.0:a", ""),  # of a later one that has committed nothing
        ("0.0:end", ""),  # written to abort a hanging transaction
        ("7.3:a 0.0:end", "a"),
        ("7.0:a 7.0:b", "b"),  # the first attempt was aborted
        ("7.0:a 7.1:b 7.0:c", "b c"),
        ("x 7.3:a", "a"),  # foreign
    ],
)
def test_committed_but_invisible_records(tail: str, committed: str) -> None:
    assert committed_but_invisible(_tail(tail), _LAST) == committed.split()


@pytest.mark.parametrize(
    ("cursors", "seen", "found"),
    [
        ("", {(7, 4)}, None),
        ("7.4:a", set(), None),  # nothing is visible, so it counts as aborted
        ("7.4:a", {(7, 3)}, None),
        ("7.4:a", {(7, 4), (7, 1)}, ((7, 4), "a")),
        ("7.4:a 7.5:b", {(7, 4)}, ((7, 4), "a")),
        ("7.4:a 7.5:b", {(7, 4), (7, 5)}, ((7, 5), "b")),
    ],
)
def test_a_cursor_counts_when_records_of_its_transaction_are_visible(
    cursors: str, seen: set[tuple[int, int]], found: object
) -> None:
    assert last_committed_cursor(_tail(cursors), {TransactionId(*id_) for id_ in seen}) == found


def test_transactions_are_numbered_by_producer() -> None:
    assert _LAST.next == (7, 4)
    assert _LAST.successor == (8, 0)
    assert _LAST < _LAST.next < _LAST.successor
