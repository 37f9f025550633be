"""The programs in each release's manual run unchanged on this code."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.upgrade.releases import RELEASES

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

_ROOT = Path(__file__).parents[2]


def _check_out(release, folder):
    """Fill a folder with a release's manual, examples and tests, and with this code."""
    command = ["git", "archive", RELEASES[release], ":!bridge", ":!schemas"]
    archive = subprocess.check_output(command, cwd=_ROOT)
    subprocess.run(["tar", "-x"], input=archive, cwd=folder, check=True)
    for name in ("bridge", "schemas"):
        (folder / name).symlink_to(_ROOT / name)


def _run(folder, kafka, *tests):
    inherited = {k: v for k, v in os.environ.items() if not k.startswith(("PYTEST", "BRIDGE_TEST"))}
    own = {"PYTHONPATH": str(folder), "BRIDGE_TEST_KAFKA": kafka.bootstrap_servers}
    command = [sys.executable, "-m", "pytest", "-q", "-m", "not (slow or stores)", *tests]
    subprocess.run(command, cwd=folder, env=inherited | own, check=True)


@pytest.mark.parametrize("release", RELEASES)
def test_its_writer_and_its_projection(release, kafka, tmp_path):
    """Today's tests run these, because the fixtures of early releases use private modules."""
    _check_out(release, tmp_path)
    shutil.rmtree(tmp_path / "tests")
    for name in ("tests", "docs/development"):
        shutil.copytree(_ROOT / name, tmp_path / name, dirs_exist_ok=True)
    shutil.copy(_ROOT / "pyproject.toml", tmp_path)
    _run(
        tmp_path,
        kafka,
        "tests/writer/test_guide.py::test_the_example_runs",
        "tests/projections/test_command.py::test_it_exits_when_caught_up_or_at_a_signal",
    )


@pytest.mark.parametrize("release", [*RELEASES][1:])
def test_the_pages_and_examples_that_came_later(release, kafka, tmp_path):
    _check_out(release, tmp_path)
    _run(
        tmp_path,
        kafka,
        *tmp_path.glob("tests/docs/test_*_page.py"),
        "tests/docs/test_shop_example.py",
        "tests/docs/test_code_blocks.py::test_getting_started_ends_with_the_printed_read_model",
        "tests/writer/test_guide.py",
        *(["-k", "not maria"] if release == "0.2.0" else []),  # that fixture uses a private class
    )
