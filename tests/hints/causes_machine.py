"""Causes on the relay's own machine."""

import resource
import shlex
import subprocess
import sys
import sysconfig
import venv
from pathlib import Path

from tests.hints.table import stops_with


def _environment_without(prefix, folder):
    """Return a new interpreter that sees our other packages; its pip cannot change them."""
    links, home = folder / "links", folder / "venv"
    links.mkdir()
    for package in Path(sysconfig.get_path("purelib")).iterdir():
        if not package.name.startswith(prefix):
            (links / package.name).symlink_to(package)
    assert any(links.glob("journal_bridge-*")), "pip would download another bridge"
    venv.create(home, symlinks=True, with_pip=True)
    [packages] = home.glob("lib/*/site-packages")
    (packages / "links.pth").write_text(str(links))
    return str(home / "bin/python")


@stops_with("extra-missing")
def no_driver(scene):
    scene.begin()
    python = _environment_without("psycopg", scene.fixture("tmp_path"))
    monkeypatch = scene.fixture("monkeypatch")
    monkeypatch.delenv("BRIDGE_TEST_FORK", raising=False)
    monkeypatch.setattr(sys, "executable", python)

    def install():
        subprocess.run([python, "-m", *shlex.split(scene.hint.partition(": ")[2])], check=True)

    return {"pip install": install}


@stops_with("local-disk", "mongodb")
def full_disk(scene):
    """A limit on the size of this relay's files stands in for it; the next relay has none."""
    for n in range(2000):  # more heads than SQLite keeps in memory
        scene.add(f"{n:01500}")
    scene.begin()
    scene.relay = scene.start()
    resource.prlimit(scene.relay.pid, resource.RLIMIT_FSIZE, (200_000, 200_000))
    return {"free disk space in TMPDIR": lambda: None}
