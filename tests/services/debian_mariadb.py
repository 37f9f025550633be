"""MariaDB from a newer Debian release, unpacked with its libraries; conda-forge has no server."""

import shutil
import subprocess
from pathlib import Path

from tests.services.downloads import INSTALL_LIMIT_S, installing, public_cache

__all__ = ["unpacked_mariadb"]

_SUITES = {"11.8": "trixie"}
_KEYRING = "/usr/share/keyrings/debian-archive-keyring.gpg"
_PROGRAMS = ("sbin/mariadbd", "bin/my_print_defaults", "bin/resolveip")


def unpacked_mariadb(version: str) -> Path:
    """Return the server's base directory; the machine's own packages stay as they are."""
    folder = public_cache() / "mariadb" / version
    root, done = folder / "root", folder / "done"
    with installing(folder):
        if not done.exists():
            shutil.rmtree(root, ignore_errors=True)
            for package in _download(_SUITES[version], folder / "apt"):
                _run("dpkg-deb", "--extract", package, root)
            for program in _PROGRAMS:
                _use_own_libraries(root / "usr" / program, root)
            shutil.rmtree(folder / "apt")
            done.touch()
    return root / "usr"


def _download(suite: str, state: Path) -> list[Path]:
    """Download the server and all that it depends on, from the machine's Debian mirror."""
    listing = ("indextargets", "--no-release-info", "--format", "$(REPO_URI)")
    mirror = next(uri for uri in _run("apt-get", *listing).split() if uri.endswith("/debian/"))
    for name in ("lists", "archives"):
        (state / name / "partial").mkdir(parents=True, exist_ok=True)
    (state / "status").touch()
    (state / "sources.list").write_text(f"deb [signed-by={_KEYRING}] {mirror} {suite} main\n")
    folders = {
        "State": state,
        "State::status": state / "status",
        "Cache": state,
        "Etc::SourceList": state / "sources.list",
        "Etc::SourceParts": "-",
    }
    apt = ["apt-get", "-qy", *(f"-oDir::{name}={path}" for name, path in folders.items())]
    _run(*apt, "update")
    _run(*apt, "install", "--download-only", "--no-install-recommends", "mariadb-server")
    return sorted(state.glob("archives/*.deb"))


def _use_own_libraries(program: Path, root: Path) -> None:
    """Replace a program by a script that runs it with the C library of its release."""
    [loader] = root.glob("usr/lib/*-linux-gnu/ld-linux*")
    binary = program.rename(program.with_suffix(".bin"))
    program.write_text(f'#!/bin/sh\nexec {loader} --library-path {loader.parent} {binary} "$@"\n')
    program.chmod(0o755)


def _run(*command: str | Path) -> str:
    return subprocess.check_output(command, text=True, timeout=INSTALL_LIMIT_S)
