"""When the log that a server keeps for relays is worth a word."""

import pytest

from bridge.journals.health import KeptLog
from bridge.status.kept_log import log_problems

_MB = 1_000_000


@pytest.mark.parametrize(
    ("kept", "words"),
    [
        (KeptLog(80 * _MB, None, None), None),
        (KeptLog(81 * _MB, None, None), "kept_log_max_bytes is 100.0 MB"),
        (KeptLog(8 * _MB, 2 * _MB, None), None),
        (KeptLog(9 * _MB, 1 * _MB, None), "drops what they need once 1.0 MB more are written"),
        (KeptLog(0, 0, "its slot is lost"), "journal orders: its slot is lost"),
    ],
)
def test_four_fifths_of_either_limit_are_borne(kept: KeptLog, words: str | None) -> None:
    found = [what for what, _ in log_problems("orders", kept, 100 * _MB)]
    assert [what.endswith(words or "") for what in found] == ([True] if words else [])
