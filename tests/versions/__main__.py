"""`make test-versions`: installs bridge beside a set of versions, and runs tests there.

Usage: ``python -m tests.versions [oldest|newest [PYTEST ARGUMENTS]]``
"""

import os
import subprocess
import sys
import tomllib
from dataclasses import dataclass
from pathlib import Path

from tests.services.conda import CondaPackage
from tests.services.kafka_jars import KAFKA_VERSION

__all__ = []

_ROOT = Path(__file__).parents[2]
_TOOLS = (
    "asyncpg",
    "hypothesis",
    "jsonschema",
    "opentelemetry-distro",
    "pytest",
    "pytest-timeout",
    "pytest-xdist",
    "testcontainers",
)
_QUICK_START = ("tests/versions",)
_WRITER_TESTS = ("tests/writer/test_append_concurrent.py", "tests/writer/test_append_counted.py")
# With the cases on MySQL, which are `slow`.
_CLEAN_UP_TESTS = tuple(
    f"tests/integration/test_{name}.py" for name in ("clean_up", "clean_up_queue", "marking")
)
# These reach the libraries that the quick start does not use, or uses only in part.
_LIBRARY_TESTS = (
    "tests/cli",
    "tests/config",
    "tests/demo/test_demo.py",
    "tests/drivers",
    "tests/records",
    "tests/logs",
    "tests/kafka/client/test_lifecycle.py",
    "tests/projections/stores",
    "tests/service",
    "--ignore=tests/service/test_backends.py",  # needs moto, and SQLAlchemy 2.1 for its writer
    "tests/tracing/test_spans.py",
    "tests/writer/test_cassandra.py",
    "tests/writer/test_mongodb.py",
)


@dataclass(frozen=True)
class _Versions:
    python: str
    postgres: str
    mysql: str
    kafka: str
    lowest_libraries: bool
    mariadb: str = ""  # the installed one


_SETS = {
    "oldest": _Versions("3.14", "13", "8.0.22", "3.6.2", lowest_libraries=True),
    "newest": _Versions("3.15", "18", "9.6", KAFKA_VERSION, lowest_libraries=False, mariadb="11.8"),
}


def _requirements(versions):
    project = tomllib.loads((_ROOT / "pyproject.toml").read_text())["project"]
    extras = project["optional-dependencies"]
    if versions.python == "3.15":
        del extras["cassandra"]  # its driver has no wheels for that
    wanted = project["dependencies"] + [one for extra in extras.values() for one in extra]
    return [one.replace(">=", "==") for one in wanted] if versions.lowest_libraries else wanted


def _install(name, versions):
    """Return the Python of an environment with these versions; it is kept for the next run."""
    folder = _ROOT / ".venv" / "versions" / name
    python = folder / "bin" / "python"
    if not python.exists():
        base = CondaPackage("python", versions.python).program("python")
        subprocess.run([base, "-m", "venv", folder], check=True)
    pip = [python, "-m", "pip", "install", "-q", "--disable-pip-version-check", "--upgrade"]
    subprocess.run([*pip, "-e", _ROOT, *_requirements(versions), *_TOOLS], check=True)
    return python


def _run(name, arguments):
    versions = _SETS[name]
    print(f"== {name}: {versions}", flush=True)
    environment = {
        **os.environ,
        "BRIDGE_TEST_FORK": "1",
        "BRIDGE_TEST_POSTGRES_VERSION": versions.postgres,
        "BRIDGE_TEST_MYSQL_VERSION": versions.mysql,
        "BRIDGE_TEST_MARIADB_VERSION": versions.mariadb,
        "BRIDGE_TEST_KAFKA_VERSION": versions.kafka,
    }
    further = _LIBRARY_TESTS if versions.lowest_libraries else _WRITER_TESTS
    usual = [[*_QUICK_START, *further], ["-m", "", *_CLEAN_UP_TESTS]]
    # Old libraries use what Python or their own dependencies have deprecated since.
    options = ["-n", "2", "--dist", "loadgroup", "-W", "ignore::DeprecationWarning"]
    command = [_install(name, versions), "-m", "pytest", *options, "-m", "not slow"]
    return max(
        subprocess.run([*command, *tests], cwd=_ROOT, env=environment, check=False).returncode
        for tests in ([arguments] if arguments else usual)
    )


if __name__ == "__main__":
    chosen = sys.argv[1:2] or list(_SETS)
    if chosen[0] not in _SETS:
        sys.exit(__doc__)
    sys.exit(max(_run(name, sys.argv[2:]) for name in chosen))
