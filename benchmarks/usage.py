"""CPU time and memory of a running process, from Linux's /proc."""

import os
from pathlib import Path

__all__ = ["cpu_seconds", "peak_mb", "thread_seconds"]


def cpu_seconds(pid: int) -> float:
    """Return the user and system time of all threads."""
    user, system = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


def thread_seconds(thread_id: int) -> float:
    """Return the time that one thread has run, more exactly than in clock ticks."""
    return int(Path(f"/proc/{thread_id}/schedstat").read_text().split()[0]) / 1e9


def peak_mb(pid: int | str = "self") -> float:
    """Return the peak resident size; `getrusage` would include the parent before the fork."""
    status = Path(f"/proc/{pid}/status").read_text()
    line = next(line for line in status.splitlines() if line.startswith("VmHWM:"))
    return int(line.split()[1]) / 1024
