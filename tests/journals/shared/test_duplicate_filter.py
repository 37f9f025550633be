"""Distinguishing duplicates from new events with few queries."""

from collections.abc import Collection, Mapping

from hypothesis import given
from hypothesis import strategies as st

from bridge.core.model.rows import JournalRow, RowKey
from bridge.journals.trigger.duplicate_filter import DuplicateFilter
from tests.contracts.journal_subject import keys


class _Purged:
    """An in-memory record of purged events that counts its queries."""

    def __init__(self) -> None:
        self.events: set[RowKey] = set()
        self.lookups = 0

    def up_to(self, persistence_ids: Collection[str]) -> Mapping[str, int]:
        self.lookups += len(persistence_ids)
        return {pid: max(n for p, n in self.events if p == pid)
                for pid in persistence_ids if any(p == pid for p, _ in self.events)}  # fmt: skip

    def among(self, events: Collection[RowKey]) -> Collection[RowKey]:
        self.lookups += len(events)
        return self.events.intersection(events)


def _row(pid: str, number: int) -> JournalRow:
    return JournalRow(pid, number, b"", (), 0, None, None, (), ())


@given(
    st.lists(
        st.tuples(st.sampled_from(["new", "purge", "again"]), st.sampled_from("ab"), st.integers()),
        max_size=40,
    )
)
def test_every_event_passes_once_however_often_it_is_copied(
    steps: list[tuple[str, str, int]],
) -> None:
    purged = _Purged()
    repetitions, written, taken = DuplicateFilter(purged), {"a": 0, "b": 0}, []
    for what, pid, chance in steps:
        gone = sorted(event for event in purged.events if event[0] == pid)
        if what == "new":
            written[pid] += 1
            taken += keys(repetitions.without([_row(pid, written[pid])]))
        elif what == "purge":  # everything read so far, up to some sequence number
            purged.events |= {(pid, n) for n in range(1, 1 + chance % (written[pid] + 1))}
        elif gone:
            assert repetitions.without([_row(*gone[chance % len(gone)])]) == []
    assert sorted(taken) == [(pid, n) for pid in "ab" for n in range(1, written[pid] + 1)]


def test_the_database_is_queried_once_for_a_continuing_entity() -> None:
    purged = _Purged()
    purged.events = {("a", n) for n in range(1, 101)}
    repetitions = DuplicateFilter(purged)
    for start in range(101, 1_101, 100):
        rows = [_row("a", n) for n in range(start, start + 100)]
        assert repetitions.without(rows) is rows
    assert purged.lookups == 1
