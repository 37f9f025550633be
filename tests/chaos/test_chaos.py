"""The short form of `make chaos`."""

from pathlib import Path

import pytest

from tests.chaos.faults import FAULTS, kinds_for
from tests.chaos.journals import JOURNALS
from tests.chaos.rolling import restart_in_turn
from tests.chaos.running import run

_EACH_KIND_OF_PROCESS = ("planned hand-over", "relay crash", "broker loss", "database crash")


@pytest.mark.slow
@pytest.mark.timeout(420)
@pytest.mark.servers
def test_relay_broker_and_database_faults_lose_and_duplicate_nothing(tmp_path: Path) -> None:
    number = len(_EACH_KIND_OF_PROCESS)
    report = run(tmp_path, 1, lambda found: found.faults >= number, _EACH_KIND_OF_PROCESS)
    assert report.gaps_s.keys() == set(_EACH_KIND_OF_PROCESS)


@pytest.mark.slow
@pytest.mark.timeout(1_200)
@pytest.mark.parametrize("journal", JOURNALS)
def test_faults_of_all_kinds_lose_and_duplicate_nothing(journal: str, tmp_path: Path) -> None:
    report = run(tmp_path, 3, lambda found: found.faults >= len(FAULTS), target=JOURNALS[journal])
    assert report.gaps_s.keys() == set(kinds_for(JOURNALS[journal]))


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_a_rolling_restart_causes_no_consumer_errors(tmp_path: Path) -> None:
    assert restart_in_turn(tmp_path, rows_per_s=500, calm_s=3).during_s
