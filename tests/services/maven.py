"""Jars of a server, fetched once per machine and version."""

import os
import re
import shutil
import subprocess
from pathlib import Path
from zlib import crc32

from tests.services.downloads import INSTALL_LIMIT_S, cache_folder, installing

__all__ = ["ServerJars"]


class ServerJars:
    """The jars of one server.

    Args:
        name: of the server: its pom is ``{name}-pom.xml`` here, with a property
            ``{name}.version``.

    Attributes:
        version: ``BRIDGE_TEST_{NAME}_VERSION``, or that of the pom.
    """

    def __init__(self, name: str) -> None:
        self._name = name
        self._pom = Path(__file__).with_name(f"{name}-pom.xml")
        found = re.search(rf"<{name}\.version>(.+)</{name}\.version>", self._pom.read_text())
        if found is None:
            raise RuntimeError(f"no {name}.version in {self._pom}")
        self.version = os.environ.get(f"BRIDGE_TEST_{name.upper()}_VERSION", found[1])

    def tools_missing(self) -> list[str]:
        """The programs without which the server cannot be started."""
        missing = [] if shutil.which("java") else ["JDK 25"]
        if not (self._cache() / "libs").exists() and not shutil.which("mvn"):
            missing.append("maven")
        return missing

    def folder(self) -> Path:
        """Return the jars' folder, fetching them with Maven at first use under a lock."""
        libs = self._cache() / "libs"
        with installing(libs.parent):
            if not libs.exists():
                self._fetch(libs)
        return libs

    def _cache(self) -> Path:
        """Return a cache folder that changes with the pom's dependencies."""
        return cache_folder() / self._name / f"{self.version}-{crc32(self._pom.read_bytes()):08x}"

    def _fetch(self, libs: Path) -> None:
        # renamed when complete, so a partial one is never used
        partial = libs.with_name("libs.partial")
        shutil.rmtree(partial, ignore_errors=True)
        command = ["mvn", "-q", "-B", "-f", str(self._pom), "dependency:copy-dependencies"]
        options = [f"-DoutputDirectory={partial}", "-DincludeScope=runtime"]
        options.append(f"-D{self._name}.version={self.version}")
        done = subprocess.run(
            [*command, *options],
            capture_output=True,
            text=True,
            check=False,
            timeout=INSTALL_LIMIT_S,
        )
        if done.returncode != 0:
            raise RuntimeError(
                f"Maven could not fetch {self._name} {self.version}:\n{done.stdout}{done.stderr}"
            )
        partial.rename(libs)
