"""Programs that write through a real library. Each is built at first use, and kept in the cache."""

import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from zlib import crc32

from psycopg.conninfo import conninfo_to_dict

from tests.services.conda import CondaPackage
from tests.services.downloads import cache_folder, installing
from tests.services.maven import ServerJars

__all__ = ["Writer", "django", "emmett", "java", "watermill"]

_SOURCES = Path(__file__).parent
_LIMIT_S = 600

Writer = Callable[..., str]
"""Takes a database's URL and numbers, commits an event for each number, and returns its output."""


def emmett() -> Writer:
    node = _program("node", CondaPackage("nodejs", "26"))
    npm = Path(node).with_name("npm")
    folder = _built("emmett", [node, npm, "install", "--ignore-scripts", "--no-audit", "--no-fund"])
    return lambda *arguments: _run(node, folder / "writer.mjs", *arguments)


def django() -> Writer:
    folder = _built(
        "django",
        [sys.executable, "-m", "venv", "env"],
        ["env/bin/python", "-m", "pip", "install", "-q", "-r", "requirements.txt"],
    )
    return lambda *arguments: _run(folder / "env/bin/python", folder / "writer.py", *arguments)


def watermill() -> Writer:
    go = _program("go", CondaPackage("go-nocgo", "1"))  # it fetches the release that go.mod names
    folder = _built("watermill", [go, "build", "-mod=mod", "-o", "writer", "."])
    return lambda *arguments: _run(folder / "writer", *arguments)


def java(jars: str, main: str, *properties: str) -> Writer:
    """Return the writer with this main class; `jars` names a pom in `tests/services`."""
    libs = f"{ServerJars(jars).folder()}/*"
    folder = _built(
        main, ["javac", "-parameters", "-proc:none", "-cp", libs, "-d", ".", f"{main}.java"]
    )
    command = ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{folder}:{libs}"]
    command += [f"-D{setting}" for setting in properties]
    return lambda url, *numbers: _run(*command, f"shop.{main}", _jdbc_url(url), *numbers)


def _jdbc_url(url: str) -> str:
    server = {"password": ""} | conninfo_to_dict(url)
    template = "jdbc:postgresql://{host}:{port}/{dbname}?user={user}&password={password}"
    return template.format(**server)


def _program(name: str, package: CondaPackage) -> str:
    return shutil.which(name) or str(package.program(name))


def _built(name: str, *commands: list) -> Path:
    """Return a copy of a folder or Java file of this package in which the commands have run."""
    source = _SOURCES / name
    files = sorted(filter(Path.is_file, source.iterdir())) if source.is_dir() else []
    files = files or [_SOURCES / "java" / f"{name}.java"]
    digest = crc32(b"".join(file.read_bytes() for file in files))
    folder = cache_folder() / "libraries" / f"{name}-{digest:08x}"
    with installing(folder):
        if not (folder / "done").exists():
            for file in files:
                shutil.copy(file, folder)
            for command in commands:
                _run(*command, cwd=folder)
            (folder / "done").touch()
    return folder


def _run(*command: object, cwd: Path | None = None) -> str:
    done = subprocess.run(
        list(map(str, command)),
        cwd=cwd,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
        timeout=_LIMIT_S,
    )
    assert done.returncode == 0, f"{command[0]} exited with {done.returncode}:\n{done.stdout}"
    return done.stdout
