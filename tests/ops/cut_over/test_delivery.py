"""The state of an event for which the connector has no record."""

import pytest

from bridge.ops.cut_over.delivery import Delivery, PartitionState, delivery_of
from bridge.ops.cut_over.index import JournalEvent, PartitionEvidence

_EMPTY = PartitionEvidence()


def _event(*, before_init):
    return JournalEvent(5, "topic", b"a", 1, 1, 0, 0, before_init, time_ms=1_000)


@pytest.mark.parametrize(
    ("evidence", "retained_from_ms", "expected"),
    [
        (PartitionEvidence(2, 1, True, 9), None, Delivery.PENDING),
        (PartitionEvidence(2, 0, False, 4), None, Delivery.PENDING),
        (PartitionEvidence(2, 0, False, 9), 0, Delivery.UNKNOWN),
        (_EMPTY, 999, Delivery.PENDING),
        (_EMPTY, 1_000, Delivery.UNKNOWN),
        (_EMPTY, None, Delivery.UNKNOWN),
    ],
)
def test_a_new_event_in_a_truncated_partition(evidence, retained_from_ms, expected):
    partition = PartitionState(evidence, True, True, True, retained_from_ms)
    assert delivery_of(_event(before_init=False), partition, backfill=True) is expected


@pytest.mark.parametrize(
    ("topic_truncated", "backfill", "past_init", "expected"),
    [
        (False, True, False, Delivery.PENDING),
        (True, True, True, Delivery.PASSED),
        (True, True, False, Delivery.BEHIND_INIT),
        (False, False, True, Delivery.PASSED),
        (False, False, False, Delivery.BEHIND_INIT),
    ],
)
def test_an_old_event_is_left_out_only_if_the_connector_has_passed_it(
    topic_truncated, backfill, past_init, expected
):
    partition = PartitionState(_EMPTY, False, topic_truncated, past_init, None)
    assert delivery_of(_event(before_init=True), partition, backfill=backfill) is expected
