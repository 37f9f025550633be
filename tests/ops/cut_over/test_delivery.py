"""The state of an event for which the connector has no record."""

import pytest

from bridge.ops.cut_over.connector.evidence import ConnectorEvidence, PartitionEvidence
from bridge.ops.cut_over.outcome import RowOutcome, outcome_of
from bridge.reconcile.index import Index, RowEntry

_EMPTY = PartitionEvidence()
_OWN, _OTHER = ("topic", 0), ("topic", 1)


def _delivery(partition, truncated, *, before_init, past_init, backfill):
    """Return an event's outcome, and whether the connector may be behind in its partition."""
    row = RowEntry("topic", b"a", 1, time_ms=1_000, predates_init=before_init, partition=0, rowid=5)
    # This application keeps its rows, so only an event can show that the connector is behind.
    partitions = {_OWN: partition, _OTHER: PartitionEvidence(records=1, last_new=1)}
    with Index() as index:
        connector = ConnectorEvidence(index, partitions, truncated, (), past_init=past_init)
        outcome = connector.refine(row, outcome_of(row, connector.of(row), backfill=backfill))
    return outcome, _OWN in connector.behind


@pytest.mark.parametrize(
    ("evidence", "retained_from_ms", "expected"),
    [
        (PartitionEvidence(2, 1, True, 9), None, RowOutcome.MISSING),
        (PartitionEvidence(2, 0, False, 4), None, RowOutcome.MISSING),
        (PartitionEvidence(2, 0, False, 9), 0, RowOutcome.EXPIRED),
        (_EMPTY, 999, RowOutcome.MISSING),
        (_EMPTY, 1_000, RowOutcome.EXPIRED),
        (_EMPTY, None, RowOutcome.EXPIRED),
    ],
)
def test_a_new_event_in_a_truncated_partition(evidence, retained_from_ms, expected):
    truncated = {_OWN: retained_from_ms}
    found = _delivery(evidence, truncated, before_init=False, past_init=True, backfill=True)
    assert found == (expected, False)


@pytest.mark.parametrize(
    ("topic_truncated", "backfill", "past_init", "expected"),
    [
        (False, True, False, (RowOutcome.MISSING, False)),
        (True, True, True, (RowOutcome.BEFORE_START, False)),
        (True, True, False, (RowOutcome.BEFORE_START, True)),
        (False, False, True, (RowOutcome.BEFORE_START, False)),
        (False, False, False, (RowOutcome.BEFORE_START, True)),
    ],
)
def test_an_old_event_is_left_out_only_if_the_connector_has_passed_it(
    topic_truncated, backfill, past_init, expected
):
    truncated = {_OTHER: None} if topic_truncated else {}
    found = _delivery(_EMPTY, truncated, before_init=True, past_init=past_init, backfill=backfill)
    assert found == expected
