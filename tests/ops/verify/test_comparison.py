"""The comparison of rows with records, case by case."""

from types import SimpleNamespace

import pytest

from bridge.journals.ports.verify import RowState
from bridge.reconcile.index import Index, RecordEntry, RowEntry
from bridge.reconcile.verification.captured_offsets import CapturedOffsets
from bridge.reconcile.verification.comparison import Comparison
from bridge.reconcile.verification.differences import differing_parts
from bridge.reconcile.verification.report import FindingKind, Report
from bridge.records.parked_codec import ParkedLedger

EXPECTED, PENDING, BEFORE = RowState.EXPECTED, RowState.PENDING, RowState.BEFORE_START
_NO_DELETIONS = SimpleNamespace(purged=lambda *_, **__: (), kept_from=lambda _: ())


def want(seq, state=EXPECTED, gone=0, topic="t"):
    return RowEntry(topic, b"a", seq, state, gone)


def have(seq, offset=0, astray=0, late=0, topic="t"):
    return RecordEntry(topic, b"a", seq, astray, offset, late, is_misplaced=bool(astray))


def _compare(rows, records, *, keys_only=True):
    """Return the findings, the records that are ahead of the cursor, and the report."""
    captured, ahead = CapturedOffsets(None, 0, ParkedLedger(), {}, {}, None, {}), []
    report = Report("orders", keys_only=keys_only)
    with Index() as index:
        index.add_rows(rows)
        index.add_records(records)
        comparison = Comparison(report, index, captured, on_ahead=ahead.append)
        return list(comparison.findings(_NO_DELETIONS)), ahead, report


@pytest.mark.parametrize(
    ("rows", "records", "kinds"),
    [
        ([], [], ""),
        ([want(1)], [have(1)], ""),
        ([want(1), want(2)], [have(2)], "missing"),
        ([want(1, PENDING)], [], "not_published_yet"),
        ([want(1, PENDING)], [have(1)], "ahead"),
        ([want(1, BEFORE)], [], "before_start"),
        ([want(1, gone=1)], [have(1)], "compacted"),
        ([want(1, gone=1)], [], "missing"),
        ([want(1)], [have(1), have(1, 1), have(1, 2)], "duplicated duplicated"),
        ([want(1, gone=1)], [have(1), have(1, 1)], "compacted duplicated"),
        ([], [have(1)], "unexpected"),
        ([want(2)], [have(1), have(2, 1), have(3, 2)], "unexpected unexpected"),
        ([want(1)], [have(1, topic="u")], "missing unexpected"),
    ],
)
def test_outcomes(rows, records, kinds):
    findings, ahead, _ = _compare(rows, records)
    assert [finding.kind.key for finding in findings] + ["ahead"] * len(ahead) == kinds.split()


@pytest.mark.parametrize(
    ("records", "offsets"),
    [
        ([have(1, 0), have(2, 1), have(9, 2)], []),
        ([have(2, 0), have(1, 1), have(3, 2)], [1]),
        ([have(3, 0), have(1, 1), have(2, 2)], [1, 2]),
        ([have(2, 0), have(1, 1, late=1), have(3, 2)], []),
        ([have(1, 0), have(2, 5, astray=1)], [5]),
        ([have(2, 0), have(1, 0, topic="u")], []),
        ([have(1, 7)._replace(era=2), have(2, 0)._replace(partition=3, era=4)], []),
        ([have(2, 7)._replace(era=2), have(1, 9)._replace(partition=3, era=4)], [9]),
    ],
)
def test_out_of_order_records(records, offsets):
    rows = [want(record.sequence_nr, topic=record.topic) for record in records]
    findings, _, _ = _compare(rows, records)
    assert [(found.kind, found.entry.offset) for found in findings] == [
        (FindingKind.INVERTED, offset) for offset in offsets
    ]


@pytest.mark.parametrize(
    ("content", "parts"),
    [
        ((1, 2, 30, 0), ()),
        ((1, None, None, 0), ()),
        ((1, 2, 29, 1), ()),
        ((1, 2, 29, 0), ("time",)),
        ((1, 2, 31, 1), ("time",)),
        ((7, 7, 30, 0), ("payload", "type")),
    ],
)
def test_only_stored_parts_count_and_a_time_may_be_rounded_up(content, parts):
    row = RowEntry("t", b"a", 1, EXPECTED, 0, *content)
    record = RecordEntry("t", b"a", 1, 0, 0, 0, 1, 2, 30)
    assert differing_parts(row, record) == parts
    findings, _, report = _compare([row], [record], keys_only=False)
    assert (len(findings), report.compared) == ((1, 0) if parts else (0, 1))


def test_of_two_records_the_one_in_the_wrong_partition_is_the_duplicate():
    findings, _, _ = _compare([want(2)], [have(2, 3, astray=1), have(2, 7)])
    assert [(found.kind, found.entry.offset) for found in findings] == [(FindingKind.DUPLICATED, 3)]
