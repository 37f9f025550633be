"""The resources that a process holds, from Linux's /proc, and whether they have grown."""

import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from statistics import median_high
from typing import NamedTuple

__all__ = ["SLACK", "Usage", "growth", "levels", "usage_of"]

_LISTENING = "0A"


class Usage(NamedTuple):
    """One sample.

    Attributes:
        memory_mb: the resident size.
        connections: TCP connections, also those that the other side has closed.
    """

    memory_mb: float
    threads: float
    descriptors: float
    connections: float


SLACK = Usage(memory_mb=16, threads=8, descriptors=16, connections=6)
"""Growth that is no leak: the allocator's free blocks, and the clients of the first purge."""


def usage_of(pid: int) -> Usage:
    """Return what a process holds now."""
    folder = Path(f"/proc/{pid}")
    status = dict(line.split(":", 1) for line in (folder / "status").read_text().splitlines())
    opened = []
    for descriptor in (folder / "fd").iterdir():
        with suppress(FileNotFoundError):
            opened.append(os.readlink(descriptor))
    tables = [path for name in ("tcp", "tcp6") if (path := folder / "net" / name).exists()]
    sockets = (line.split() for path in tables for line in path.read_text().splitlines()[1:])
    connected = {f"socket:[{one[9]}]" for one in sockets if one[3] != _LISTENING}
    return Usage(
        int(status["VmRSS"].split()[0]) / 1024,
        int(status["Threads"]),
        len(opened),
        len(connected.intersection(opened)),
    )


def levels(samples: Sequence[Usage]) -> tuple[Usage, Usage]:
    """Return the median values of the first half of the samples, and the last quarter's lowest.

    A leak raises the lowest value, while garbage and a client in short use only raise the others.
    The lowest early value is no baseline: caches are still empty, or clients have not reconnected.
    """
    quarter = len(samples) // 4
    assert quarter, f"{len(samples)} samples are too few"
    early, late = zip(*samples[: 2 * quarter], strict=True), zip(*samples[-quarter:], strict=True)
    return Usage(*map(median_high, early)), Usage(*map(min, late))


def growth(samples: Sequence[Usage]) -> list[str]:
    """Describe each resource that has grown by more than `SLACK`."""
    compared = zip(Usage._fields, *levels(samples), SLACK, strict=True)
    return [
        f"{name} grew from {early:.0f} to {late:.0f}"
        for name, early, late, slack in compared
        if late > early + slack
    ]
