"""The options and output of `bridge verify`; tests/ops/verify tests the comparison."""

import json

import pytest

from bridge.cli.entry_point import run
from bridge.cli.progress import progress_bar
from bridge.ops.verify.view import json_lines, text_lines
from bridge.ops.verify.watch import Round
from bridge.reconcile.report import EXAMPLES, Example
from bridge.reconcile.verification.report import FindingKind, Report, ReportedFindings


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (["--sample", "1"], "'1' is not a percentage"),
        (["--sample", "101%"], "is not a percentage"),
        (["--sample", "x%"], "is not a percentage"),
        (["--sample", "nan%"], "is not a percentage"),
        (["--sample", "0%"], "compares nothing"),
        (["--interval", "5"], "--interval requires --watch"),
    ],
)
def test_options_that_make_no_sense_are_refused(
    arguments: list[str], said: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(["verify", *arguments]) == 2
    assert said in capsys.readouterr().err


def test_a_round_reports_each_difference_once_and_counts_all_new_ones() -> None:
    reported: ReportedFindings = set()
    report = Report("orders", reported)
    lost = [Example("shop.red", None, None, "a", number) for number in range(EXAMPLES + 2)]
    for example in [*lost, *lost]:
        report.add(FindingKind.MISSING, example)
    *differences, last = map(json.loads, json_lines(Round(3, 0, 102, report)))
    assert [one["sequence_nr"] for one in differences] == list(range(EXAMPLES))
    assert {one["difference"] for one in differences} == {"missing"}
    assert (last["round"], last["share"], last["shares"], last["missing"]) == (3, 1, 102, 12)
    text = list(text_lines(Round(3, 0, 102, report)))
    assert text[0] == "missing: 'a'/0 in shop.red"
    assert text[EXAMPLES] == "missing: 2 more"
    assert text[-1].endswith("bucket 1 of 102: journal and topics differ")
    again = Report("orders", reported)
    again.add(FindingKind.MISSING, lost[0])
    assert again.clean


@pytest.mark.parametrize(
    ("done", "total", "elapsed_s", "text"),
    [
        (0, 10, 0.0, "x:   0%|          | 0/10 [00:00<?, ?/s]"),
        (2_500, 10_000, 5.0, "x:  25%|##5       | 2500/10000 [00:05<00:15, 500.00/s]"),
        (1_000, 0, 2.0, "x: 1000 [00:02, 500.00/s]"),
        (1_000, 999, 2.0, "x: 1000 [00:02, 500.00/s]"),
    ],
)
def test_progress_has_position_rate_and_remaining_time(
    done: int, total: int, elapsed_s: float, text: str
) -> None:
    assert progress_bar("x", done, total, elapsed_s) == text
