"""The GitHub Actions workflows are valid."""

import subprocess

import pytest

from tests.release.parts import ROOT
from tests.services.conda import CondaPackage


@pytest.mark.stores
def test_actionlint_finds_nothing():
    workflows = sorted((ROOT / ".github" / "workflows").iterdir())
    command = [CondaPackage("actionlint", "1.7").program("actionlint"), *workflows]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert (len(workflows), done.returncode) == (3, 0), done.stdout + done.stderr
