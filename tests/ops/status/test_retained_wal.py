"""When retained WAL is reported as a problem."""

import pytest

from bridge.admin.health.slot import retained_wal_problems
from bridge.journals.ports.health import RetainedLog

_MB = 1_000_000


@pytest.mark.parametrize(
    ("kept", "words"),
    [
        (RetainedLog(80 * _MB, None, None), None),
        (RetainedLog(81 * _MB, None, None), "kept_log_max_bytes is 100.0 MB"),
        (RetainedLog(8 * _MB, 2 * _MB, None), None),
        (RetainedLog(9 * _MB, 1 * _MB, None), "will drop WAL that they need after another 1.0 MB"),
        (RetainedLog(0, 0, "its slot is lost"), "journal orders: its slot is lost"),
    ],
)
def test_up_to_four_fifths_of_either_limit_are_tolerated(
    kept: RetainedLog, words: str | None
) -> None:
    found = [what for what, _ in retained_wal_problems("orders", kept, 100 * _MB)]
    assert [what.endswith(words or "") for what in found] == ([True] if words else [])
