"""Is this record the event of this row?"""

import pytest

from bridge.core.compare.answer import Answer
from bridge.core.compare.identity import IdKind, RecordFacts, RowFacts, is_same_event

YES, NO, UNKNOWN = Answer.YES, Answer.NO, Answer.UNKNOWN
_NOON = 1_800_014_400_000
_HOUR = 3_600_000
_SAME, _OTHER = 1, 2
_RECORD = RecordFacts(id=7, payload=_SAME, event_type=_SAME, time_ms=_NOON)


@pytest.mark.parametrize(
    ("payload", "time_ms", "by_uuid", "by_counter", "by_sequence_number"),
    [
        pytest.param(_SAME, _NOON, YES, YES, YES, id="unchanged"),
        pytest.param(_SAME, _NOON - 1, YES, YES, YES, id="time rounded"),
        pytest.param(_SAME, None, YES, YES, YES, id="unchanged, no time"),
        pytest.param(_OTHER, _NOON, YES, YES, YES, id="rewritten"),
        pytest.param(_OTHER, None, YES, UNKNOWN, UNKNOWN, id="other payload, no time"),
        pytest.param(_OTHER, _NOON + _HOUR, UNKNOWN, NO, NO, id="id used again"),
        pytest.param(_SAME, _NOON + _HOUR, YES, UNKNOWN, NO, id="time updated, or equal event"),
        pytest.param(_SAME, _NOON - 20, YES, YES, NO, id="record has the time of the commit"),
        pytest.param(None, None, YES, YES, YES, id="content ignored"),
    ],
)
def test_a_row_with_the_records_id(payload, time_ms, by_uuid, by_counter, by_sequence_number):
    kinds = IdKind.UUID, IdKind.COUNTER, IdKind.SEQUENCE_NUMBER
    answers = [is_same_event(RowFacts(kind, 7, payload, _SAME, time_ms), _RECORD) for kind in kinds]
    assert answers == [by_uuid, by_counter, by_sequence_number]


@pytest.mark.parametrize("kind", IdKind)
def test_another_id_is_another_event(kind):
    assert is_same_event(RowFacts(kind, 8, _SAME, _SAME, _NOON), _RECORD) is NO


@pytest.mark.parametrize(
    ("payload", "time_ms", "answer"),
    [
        (_SAME, _NOON, YES),
        (_SAME, None, UNKNOWN),
        (_OTHER, _NOON, UNKNOWN),
        (_SAME, _NOON + 2, NO),
    ],
)
def test_a_record_without_an_id_needs_the_payload_and_the_time(payload, time_ms, answer):
    row = RowFacts(IdKind.COUNTER, 7, payload, _SAME, time_ms)
    assert is_same_event(row, _RECORD._replace(id=None)) is answer


@pytest.mark.parametrize("kind", [IdKind.COUNTER, IdKind.SEQUENCE_NUMBER])
def test_without_a_time_an_equal_payload_does_not_outweigh_another_type(kind):
    assert is_same_event(RowFacts(kind, 7, _SAME, _OTHER), _RECORD) is UNKNOWN


def test_an_equal_time_does_not_outweigh_another_payload_and_another_type():
    assert is_same_event(RowFacts(IdKind.COUNTER, 7, _OTHER, _OTHER, _NOON), _RECORD) is UNKNOWN


@pytest.mark.parametrize("midnight", [0, _NOON - 12 * _HOUR])
def test_an_equal_date_or_no_value_shows_nothing(midnight):
    row = RowFacts(IdKind.COUNTER, 7, _OTHER, _SAME, midnight)
    assert is_same_event(row, _RECORD._replace(time_ms=midnight)) is UNKNOWN


def test_a_record_from_before_the_zone_was_set_has_the_same_time():
    row = RowFacts(IdKind.SEQUENCE_NUMBER, 7, _SAME, _SAME, _NOON - _HOUR, shift_ms=_HOUR)
    assert is_same_event(row, _RECORD) is YES


@pytest.mark.parametrize(("time_ms", "answer"), [(_NOON - 50, YES), (_NOON + _HOUR, UNKNOWN)])
def test_a_row_that_is_older_than_a_connectors_record_has_not_reused_its_id(time_ms, answer):
    row = RowFacts(IdKind.COUNTER, 7, _OTHER, time_ms=time_ms)
    assert is_same_event(row, RecordFacts(7, _SAME, sent_ms=_NOON)) is answer


@pytest.mark.parametrize("answer", Answer)
def test_an_answer_is_neither_true_nor_false(answer):
    with pytest.raises(TypeError):
        bool(answer)
