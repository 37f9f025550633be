"""Servers that Debian does not have, from conda-forge: installed once per machine and version."""

import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

from tests.services.downloads import INSTALL_LIMIT_S, cache_folder, installing, public_cache

__all__ = ["CondaPackage"]

_CLIENTS = ("micromamba", "mamba", "conda")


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
        with installing(prefix.parent):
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
            timeout=INSTALL_LIMIT_S,
        )
        if done.returncode != 0:
            raise RuntimeError(f"{wanted} could not be installed:\n{done.stdout}{done.stderr}")
        self._done.touch()


def _client() -> str | None:
    return next(filter(None, map(shutil.which, _CLIENTS)), None)
