"""Where the tests keep the programs that they download, and the lock for installing one."""

import fcntl
import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

__all__ = ["INSTALL_LIMIT_S", "cache_folder", "installing", "paused_time_out", "public_cache"]

INSTALL_LIMIT_S = 900
"""For each command of an installation, in place of the test's time-out."""

_PUBLIC_CACHE = Path("/var/cache/journal-bridge")


def cache_folder() -> Path:
    """Return the cache folder for fetched or built servers."""
    given = os.environ.get("BRIDGE_CACHE")
    return Path(given) if given else Path.home() / ".cache" / "journal-bridge"


def public_cache() -> Path:
    """Return a folder for downloads that a server's own user can read."""
    return _PUBLIC_CACHE if os.geteuid() == 0 else cache_folder()


@contextmanager
def installing(folder: Path) -> Iterator[None]:
    """Create a folder and lock it against other workers, with the test's time-out paused."""
    folder.mkdir(parents=True, exist_ok=True)
    with paused_time_out(), (folder / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


@contextmanager
def paused_time_out() -> Iterator[None]:
    """Stop pytest-timeout's timer, or a slow download would fail the first test that needs it."""
    left_s, _ = signal.setitimer(signal.ITIMER_REAL, 0)
    try:
        yield
    finally:
        if left_s:
            signal.setitimer(signal.ITIMER_REAL, left_s)
