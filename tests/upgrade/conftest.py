"""The released code, from the repository's history."""

import subprocess
from pathlib import Path

import pytest

_RELEASE = "e5c4f27"


@pytest.fixture(scope="module")
def released(tmp_path_factory):
    """A folder in which `python -m bridge` is the released code."""
    folder = tmp_path_factory.mktemp("released")
    command = ["git", "archive", _RELEASE, "bridge", "schemas"]
    archive = subprocess.run(
        command, cwd=Path(__file__).parents[2], capture_output=True, check=True
    )
    subprocess.run(["tar", "-x"], input=archive.stdout, cwd=folder, check=True)
    return folder
