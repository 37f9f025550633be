"""The released code, from the repository's history."""

import os
import subprocess
import sys
from pathlib import Path

from ruamel.yaml import YAML

__all__ = ["RELEASES", "extract", "run_released"]

RELEASES = {
    "0.1.0": "e5c4f27",
    "0.2.0": "eff6f43",
    "0.3.0": "5b95784",
    "0.4.0": "57309e4",
    "1.0.0": "e2318ce",
    "1.1.0": "c13f4969",
}


def extract(release: str, folder: Path) -> None:
    """Fill a folder, so that `python -m bridge` there is the released code."""
    command = ["git", "archive", RELEASES[release], "bridge", "schemas"]
    archive = subprocess.run(
        command, cwd=Path(__file__).parents[2], capture_output=True, check=True
    )
    subprocess.run(["tar", "-x"], input=archive.stdout, cwd=folder, check=True)


def run_released(folder, bridge, *arguments):
    """Run a command of the code in `folder` with the configuration of `bridge`."""
    config, path = YAML(typ="safe").load(bridge.config), bridge.config.with_name("released.yaml")
    for journal in config["journals"].values():
        journal.pop("accept_risks", None)  # no release knows it
    YAML(typ="safe").dump(config, path)
    command = [sys.executable, "-m", "bridge", "-c", str(path), *arguments]
    subprocess.run(command, check=True, cwd=folder, env={"PATH": os.environ["PATH"]})
