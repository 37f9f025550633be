"""Servers that Debian does not have, from conda-forge: installed once per machine and version."""

import fcntl
import os
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

from tests.services.maven import cache_folder

__all__ = ["CondaPackage", "public_cache"]

_CLIENTS = ("micromamba", "mamba", "conda")
_INSTALL_LIMIT_S = 900
_PUBLIC_CACHE = Path("/var/cache/journal-bridge")


@dataclass(frozen=True)
class CondaPackage:
    """One package with an environment of its own.

    Attributes:
        version: as conda takes it: ``8.0`` is the newest 8.0.x.
        public: another user runs it, who cannot enter root's home folder.
    """

    name: str
    version: str
    public: bool = False

    @property
    def available(self) -> bool:
        """Whether it is installed, or there is a program that can install it."""
        return self._done.exists() or _client() is not None

    def program(self, name: str) -> Path:
        """Return a program's path, installing the package at first use under a lock."""
        prefix = self._done.with_name("env")
        prefix.parent.mkdir(parents=True, exist_ok=True)
        with prefix.with_name("lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if not self._done.exists():
                self._install(prefix)
        return prefix / "bin" / name

    @property
    def _done(self) -> Path:
        """Marks a complete environment, which cannot be renamed: its programs know their paths."""
        root = public_cache() if self.public else cache_folder()
        return root / self.name / self.version / "done"

    def _install(self, prefix: Path) -> None:
        client, wanted = _client(), f"{self.name}={self.version}"
        if client is None:
            raise RuntimeError(f"tests need one of {', '.join(_CLIENTS)} to install {wanted}")
        shutil.rmtree(prefix, ignore_errors=True)
        channel = ["--override-channels", "-c", "conda-forge"]
        done = subprocess.run(
            [client, "create", "-q", "-y", "-p", str(prefix), *channel, wanted],
            capture_output=True,
            text=True,
            check=False,
            timeout=_INSTALL_LIMIT_S,
        )
        if done.returncode != 0:
            raise RuntimeError(f"{wanted} could not be installed:\n{done.stdout}{done.stderr}")
        self._done.touch()


def public_cache() -> Path:
    """Return a folder for downloads that a server's own user can read."""
    return _PUBLIC_CACHE if os.geteuid() == 0 else cache_folder()


def _client() -> str | None:
    return next(filter(None, map(shutil.which, _CLIENTS)), None)
