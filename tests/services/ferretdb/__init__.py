"""FerretDB, which speaks MongoDB's protocol, for tests: built once per machine and version."""

import fcntl
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.services.maven import cache_folder
from tests.services.mongodb import MongodbServer, serving

__all__ = ["local_ferretdb"]

_SOURCES = Path(__file__).parent
_BUILD_LIMIT_S = 1_500


@contextmanager
def local_ferretdb() -> Iterator[MongodbServer]:
    """A started server with data of its own."""
    command = [str(_binary()), "127.0.0.1:{port}"]
    with serving("ferretdb", command) as address, MongodbServer(f"mongodb://{address}") as server:
        yield server


def _binary() -> Path:
    """The server; built at first use, by one run while others wait."""
    found = re.search(r"/FerretDB v(\S+)", (_SOURCES / "go.mod").read_text())
    if found is None:
        raise RuntimeError("go.mod names no version of FerretDB")
    folder = cache_folder() / "ferretdb" / found[1]
    folder.mkdir(parents=True, exist_ok=True)
    binary = folder / "server"
    with (folder / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not binary.exists():
            _build(binary)
    return binary


def _build(binary: Path) -> None:
    if shutil.which("go") is None:
        raise RuntimeError("tests need Go 1.24 or newer to build FerretDB")
    partial = binary.with_name("server.partial")
    done = subprocess.run(
        [_SOURCES / "build.sh", partial.absolute()],
        capture_output=True,
        text=True,
        check=False,
        timeout=_BUILD_LIMIT_S,
    )
    if done.returncode != 0:
        raise RuntimeError(f"FerretDB could not be built:\n{done.stdout}{done.stderr}")
    partial.rename(binary)
