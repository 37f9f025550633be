"""The released code, from the repository's history."""

import subprocess
from pathlib import Path

import pytest

_RELEASES = {"0.1.0": "e5c4f27", "0.2.0": "eff6f43", "0.3.0": "5b95784"}


@pytest.fixture(scope="module", params=_RELEASES)
def released(request, tmp_path_factory):
    """A folder in which `python -m bridge` is the released code."""
    folder = tmp_path_factory.mktemp("released")
    command = ["git", "archive", _RELEASES[request.param], "bridge", "schemas"]
    archive = subprocess.run(
        command, cwd=Path(__file__).parents[2], capture_output=True, check=True
    )
    subprocess.run(["tar", "-x"], input=archive.stdout, cwd=folder, check=True)
    return folder
