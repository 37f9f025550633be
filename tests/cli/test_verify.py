"""What `bridge verify` takes and prints; the comparison itself is in tests/ops/verify."""

import json

import pytest

from bridge.cli.entry_point import run
from bridge.cli.progress import progress_of
from bridge.cli.verify_watch import json_lines, text_lines
from bridge.ops.verify.report import EXAMPLES, Example, FindingKind, Report, ReportedFindings
from bridge.ops.verify.watch import Round


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (["--sample", "1"], "'1' is not a percentage"),
        (["--sample", "101%"], "is not a percentage"),
        (["--sample", "x%"], "is not a percentage"),
        (["--sample", "nan%"], "is not a percentage"),
        (["--sample", "0%"], "compares nothing"),
        (["--interval", "5"], "--interval belongs to --watch"),
    ],
)
def test_options_that_make_no_sense_are_refused(
    arguments: list[str], said: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(["verify", *arguments]) == 2
    assert said in capsys.readouterr().err


def test_a_round_tells_each_difference_once_and_counts_all_that_are_new() -> None:
    told: ReportedFindings = set()
    report = Report("orders", told)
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
    assert text[-1].endswith("share 1 of 102: journal and topics differ")
    again = Report("orders", told)
    again.add(FindingKind.MISSING, lost[0])
    assert again.clean


@pytest.mark.parametrize(
    ("done", "of", "seconds", "text"),
    [
        (0, 10, 0.0, "x: [--------------------] 0 of 10, 0/s"),
        (2_500, 10_000, 5.0, "x: [#####---------------] 2,500 of 10,000, 500/s, 0:15 left"),
        (100, 1_000_000, 1.0, "x: [--------------------] 100 of 1,000,000, 100/s, 2:46:39 left"),
        (1_000, 0, 2.0, "x: 1,000, 500/s"),
    ],
)
def test_progress_has_position_rate_and_remaining_time(
    done: int, of: int, seconds: float, text: str
) -> None:
    assert progress_of("x", done, of, seconds) == text
