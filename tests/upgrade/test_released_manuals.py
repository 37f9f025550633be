"""The programs in each release's manual run on this code, through that release's own tests."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.upgrade.releases import RELEASES

_ROOT = Path(__file__).parents[2]

_ADDED_BY = {
    "0.1.0": ["tests/writer/test_guide.py", "tests/projections/test_command.py"],
    "0.2.0": [
        "tests/docs/test_handlers_page.py",
        "tests/docs/test_shop_example.py",
        "tests/docs/test_code_blocks.py::test_getting_started_ends_with_the_printed_read_model",
    ],
    "0.3.0": ["tests/docs/test_modelling_page.py"],
}


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("release", RELEASES)
def test_its_programs_run_unchanged(release, kafka, tmp_path):
    everything_else = ["git", "archive", RELEASES[release], ":!bridge", ":!schemas"]
    archive = subprocess.check_output(everything_else, cwd=_ROOT)
    subprocess.run(["tar", "-x"], input=archive, cwd=tmp_path, check=True)
    for name in ("bridge", "schemas"):
        (tmp_path / name).symlink_to(_ROOT / name)
    tests = [one for since, added in _ADDED_BY.items() if since <= release for one in added]
    environment = {
        k: v for k, v in os.environ.items() if not k.startswith(("PYTEST", "BRIDGE_TEST"))
    }
    environment |= {"PYTHONPATH": str(tmp_path), "BRIDGE_TEST_KAFKA": kafka.bootstrap_servers}
    command = [sys.executable, "-m", "pytest", "-q", "-m", "not (slow or stores)", *tests]
    command += ["-k", "not test_command or it_ends_by_itself or it_exits_when_caught_up"]
    subprocess.run(command, cwd=tmp_path, env=environment, check=True)
