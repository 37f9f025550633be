"""Tests fall into the tier of their servers, and cannot use a server above it."""

import subprocess
import sys
from pathlib import Path

_SAMPLE = """
import pytest
from tests.services.processes import scratch_folder

@pytest.fixture
def kafka(): ...
@pytest.fixture
def mongodb(): ...
@pytest.fixture
def indirect(kafka): ...

def test_plain(): ...
def test_indirect(indirect): ...
def test_both(indirect, mongodb): ...
@pytest.mark.parametrize("name", ["indirect"])
def test_named(request, name): request.getfixturevalue(name)
def test_hidden(request): request.getfixturevalue("indirect")
def test_starts(): scratch_folder("postgres")
@pytest.mark.servers
def test_marked(): scratch_folder("postgres")
def test_above(kafka): scratch_folder("cassandra")
"""


def _outcomes(folder, selection):
    options = ["-p", "tests.tiers", "-rA", "--tb=no", "-m", selection]
    done = subprocess.run(
        [sys.executable, "-m", "pytest", *options, folder],
        cwd=Path(__file__).parents[1],
        env={"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
        check=False,
    )
    lines = [line.split() for line in done.stdout.splitlines() if "::test_" in line]
    return {w[1].partition("::test_")[2]: w[0] for w in lines if w[0] in {"PASSED", "FAILED"}}


def test_tiers_follow_from_fixtures_and_are_enforced(tmp_path):
    (tmp_path / "pytest.ini").write_text("[pytest]\nmarkers =\n  servers\n  stores\n  extended\n")
    (tmp_path / "test_sample.py").write_text(_SAMPLE)
    assert _outcomes(tmp_path, "not (servers or stores)") == {
        "plain": "PASSED",
        "hidden": "FAILED",
        "starts": "FAILED",
    }
    assert _outcomes(tmp_path, "extended and not stores") == {
        "indirect": "PASSED",
        "named[indirect]": "PASSED",
        "marked": "PASSED",
        "above": "FAILED",
    }


_CROSS_PRODUCT = """
import pytest

@pytest.fixture(params=[pytest.param("x", marks=pytest.mark.slow), "a", "b"])
def letter(request): ...

@pytest.mark.sampled
@pytest.mark.parametrize("digit", [1, 2, 3])
def test_pair(letter, digit): ...
"""


def test_a_sample_has_each_value_of_each_parameter_and_the_other_cases_are_slow(tmp_path):
    (tmp_path / "pytest.ini").write_text("[pytest]\nmarkers =\n  slow\n  sampled\n")
    (tmp_path / "test_sample.py").write_text(_CROSS_PRODUCT)
    assert set(_outcomes(tmp_path, "not slow")) == {"pair[a-1]", "pair[b-2]", "pair[a-3]"}
    assert len(_outcomes(tmp_path, "slow")) == 6


def test_a_case_that_is_named_as_slow_leaves_the_sample(tmp_path):
    (tmp_path / "pytest.ini").write_text("[pytest]\nmarkers =\n  slow\n  sampled\n")
    marked = _CROSS_PRODUCT.replace("def test_", '@pytest.mark.slow_cases("b-2")\ndef test_')
    (tmp_path / "test_sample.py").write_text(marked)
    assert set(_outcomes(tmp_path, "not slow")) == {"pair[a-1]", "pair[a-3]"}
