"""The released code, from the repository's history."""

import subprocess
from pathlib import Path

__all__ = ["RELEASES", "extract"]

RELEASES = {"0.1.0": "e5c4f27", "0.2.0": "eff6f43", "0.3.0": "5b95784"}


def extract(release: str, folder: Path) -> None:
    """Fill a folder, so that `python -m bridge` there is the released code."""
    command = ["git", "archive", RELEASES[release], "bridge", "schemas"]
    archive = subprocess.run(
        command, cwd=Path(__file__).parents[2], capture_output=True, check=True
    )
    subprocess.run(["tar", "-x"], input=archive.stdout, cwd=folder, check=True)
