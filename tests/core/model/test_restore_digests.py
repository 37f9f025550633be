"""The digests in a cursor distinguish a restore from normal application behaviour."""

from dataclasses import replace

from bridge.core.model.parking import ParkingChange
from bridge.core.model.positions import SequencePosition
from bridge.core.model.restore_digests import KEPT_EVENTS, last_events_after, sign_of_restore
from bridge.core.model.rows import JournalRow, RowKey
from bridge.core.relay.batching import BatchStep, EncodedRow
from tests.core.relay.harness import committed

_PUBLISHED = range(1, 41)


def _row(number, payload=b"old"):
    return JournalRow("p", number, payload, ("t",), 1, None, None, (), (number,))


def _step(number, parking=None):
    row = EncodedRow("p", number, (number,), (), 0, (), None, _row(number))
    return BatchStep(row, SequencePosition(0), None, parking)


def _after(*batches):
    cursor = committed(0)
    for steps in batches:
        cursor = replace(cursor, last_events=last_events_after(cursor, steps))
    return cursor


def _sign(cursor, rows, newest=None):
    journal = {row.sequence_nr: row for row in rows}
    newest = newest or (RowKey("p", max(journal)) if journal else None)
    return sign_of_restore(cursor, lambda: newest, lambda _, number: journal.get(number))


_CURSOR = _after([_step(n) for n in range(1, 36)], [], [_step(n) for n in range(36, 41)])


def test_a_cursor_keeps_the_last_events_across_transactions():
    assert [e.sequence_nr for e in _CURSOR.last_events.events] == [*_PUBLISHED][-KEPT_EVENTS:]


def test_another_event_under_a_published_key_is_a_restore():
    assert "'p'/40" in _sign(_CURSOR, [*map(_row, range(1, 40)), _row(40, b"new")])


def test_an_unknown_event_instead_of_published_ones_is_a_restore():
    assert "'q'/1" in _sign(_CURSOR, map(_row, range(1, 39)), newest=RowKey("q", 1))


def test_deleting_events_or_changing_older_ones_is_no_restore():
    assert _sign(_CURSOR, map(_row, _PUBLISHED)) is None
    assert _sign(_CURSOR, []) is None
    assert _sign(_CURSOR, map(_row, range(1, 38))) is None
    assert _sign(_CURSOR, [_row(39, b"redacted"), _row(40)]) is None
    assert _sign(_after([_step(40)]), map(_row, range(1, 40))) is None


def test_a_later_witness_makes_the_digests_unnecessary():
    renewed = replace(_CURSOR, identity=replace(_CURSOR.identity, witness="later"))
    assert _sign(renewed, [_row(40, b"redacted")]) is None


def test_correcting_a_parked_event_is_no_restore_and_a_release_is_no_new_event():
    parked, released = ParkingChange("p", None), ParkingChange("p", None, released=True)
    cursor = _after([_step(1), _step(2, parked)], [_step(0, released)])
    assert [event.sequence_nr for event in cursor.last_events.events] == [1, 2]
    assert _sign(cursor, [_row(1), _row(2, b"corrected")]) is None
