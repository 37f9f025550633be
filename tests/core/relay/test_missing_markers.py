"""Which records without a transaction marker were committed, by their transaction ids."""

import pytest

from bridge.core.relay.missing_markers import (
    InvisibleRecord,
    TransactionId,
    committed_but_invisible,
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


def test_transactions_are_numbered_by_producer() -> None:
    assert _LAST.next == (7, 4)
    assert _LAST.successor == (8, 0)
    assert _LAST < _LAST.next < _LAST.successor
