"""The suites that a release must pass, in parts of up to about 40 minutes on two cores."""

from pathlib import Path

ROOT = Path(__file__).parents[2]

_FULL_PARTS = 12
_LONG_PARTS = 4
_SEED_PARTS = 4
_SEEDS = 10_000
OWN_TARGETS = ("chart", "cluster", "consumers", "failover", "monitoring", "versions")
"""Folders of `tests` that are left to their own parts."""

LONG_FILES = (
    "tests/chaos/test_chaos.py",
    "tests/hostile/test_hostile.py",
    "tests/hostile/test_stores.py",
    "tests/journals/test_plans.py",
    "tests/maintenance/test_databases.py",
    "tests/soak/test_reconnects.py",
)
"""Cut by test, because one worker runs a whole file, and these would not fit into a part."""


def parts():
    """Return the arguments of `make` for each part, by name."""
    found = (path.relative_to(ROOT) for path in (ROOT / "tests").rglob("test_*.py"))
    files = sorted(str(path) for path in found if path.parts[1] not in OWN_TARGETS)
    seeds = _SEEDS // _SEED_PARTS
    return {
        **{
            f"full-{n + 1}": _full(*(f for f in files[n::_FULL_PARTS] if f not in LONG_FILES))
            for n in range(_FULL_PARTS)
        },
        **{
            f"long-{n + 1}": _full(
                "-p tests.release.slicing", f"--slice {n + 1}/{_LONG_PARTS}", *LONG_FILES
            )
            for n in range(_LONG_PARTS)
        },
        **{
            name: [f"test-{name}"]
            for name in ("chart", "versions", "consumers", "mysqlclient", "failover", "cluster")
        },
        "chaos": ["chaos"],
        "soak": ["soak", "MINUTES=25"],
        **{
            f"seeds-{n + 1}": ["simulate", f"FIRST={n * seeds}", f"SEEDS={seeds}"]
            for n in range(_SEED_PARTS)
        },
    }


def _full(*arguments):
    return ["test-full", f"TESTS={' '.join(arguments)}"]
