"""Which of two events of a key is the later one?"""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from bridge.core.compare.answer import Answer
from bridge.core.compare.order import CLOSE_MS, OrderFacts, is_later

_NOON = 1_800_014_400_000
_MUCH_EARLIER = _NOON - 10 * CLOSE_MS


@pytest.mark.parametrize(
    ("later", "earlier"),
    [
        pytest.param(
            OrderFacts(2, rising_id=1, time_ms=_MUCH_EARLIER),
            OrderFacts(1, rising_id=2, time_ms=_NOON),
            id="sequence number",
        ),
        pytest.param(
            OrderFacts(1, predates_init=False, time_ms=_MUCH_EARLIER),
            OrderFacts.of_listed(9, _NOON, has_rising_id=True),
            id="since init",
        ),
        pytest.param(
            OrderFacts.of_listed(2, _MUCH_EARLIER, has_rising_id=True),
            OrderFacts.of_listed(1, _NOON, has_rising_id=True),
            id="rising id",
        ),
        pytest.param(
            OrderFacts(time_ms=_NOON + CLOSE_MS + 1), OrderFacts(time_ms=_NOON), id="distant times"
        ),
    ],
)
def test_the_strongest_evidence_decides(later, earlier):
    assert is_later(later, earlier) is Answer.YES
    assert is_later(earlier, later) is Answer.NO


@pytest.mark.parametrize("time_ms", [_NOON, _NOON + 1, _NOON + CLOSE_MS, 0, None])
def test_the_tables_order_and_close_times_show_nothing(time_ms):
    second = OrderFacts.of_listed(2, time_ms, has_rising_id=False)
    first = OrderFacts.of_listed(1, _NOON, has_rising_id=False)
    assert is_later(second, first) is Answer.UNKNOWN


_NUMBERS = st.none() | st.integers(0, 2)
_FACTS = st.builds(
    OrderFacts, _NUMBERS, st.none() | st.booleans(), _NUMBERS, st.none() | st.integers(0, 20_000)
)


@given(_FACTS, _FACTS)
def test_the_reverse_question_has_the_reverse_answer(event, other):
    reverse = {Answer.YES: Answer.NO, Answer.NO: Answer.YES, Answer.UNKNOWN: Answer.UNKNOWN}
    assert is_later(other, event) is reverse[is_later(event, other)]
