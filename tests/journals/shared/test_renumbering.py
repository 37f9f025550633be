"""The mapping from a trigger's sequence numbers to the published ones, and back."""

from bridge.core.model.rows import JournalRow
from bridge.core.relay.effects import Attached
from bridge.journals.trigger.renumbering import RenumberedReader, Renumbering

_NUMBERS = Renumbering.of(100, [(1, 7), (2, 8), (4, 3), (5, 10)])


class _OneRowAtATime:
    def attach(self, _cursor):
        return Attached(None, None, ())

    def read_entity(self, pid, first, last):
        numbers = range(max(first, 1), min(last, 6) + 1)
        rows = [JournalRow(pid, n, b"", (), 0, None, None, (), ()) for n in numbers]
        return rows[:1], len(rows) > 1


def test_earlier_events_keep_their_numbers_and_others_get_higher_ones():
    assert _NUMBERS.kept == ((1, 2, 7), (4, 4, 3), (5, 5, 10))
    assert [_NUMBERS.published(n) for n in range(7)] == [0, 7, 8, 103, 3, 10, 106]
    assert Renumbering.parse(_NUMBERS.text) == _NUMBERS


def test_an_entity_is_read_in_the_order_of_its_published_numbers():
    reader = RenumberedReader(_OneRowAtATime(), lambda: _NUMBERS)
    reader.attach(None)
    found, more = [0], True
    while more:
        rows, more = reader.read_entity("a", found[-1] + 1, 200)
        found += [row.sequence_nr for row in rows]
    assert found[1:] == [3, 7, 8, 10, 103, 106]
    assert reader.read_entity("a", 101, 102) == ((), False)
