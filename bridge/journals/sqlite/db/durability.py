"""The durability barrier: make the rows that were read survive a power failure.

A power failure (but not a process crash) can roll back a commit in WAL mode with
``synchronous=NORMAL``, or in rollback mode without ``EXTRA``. Published rows must not vanish, and
their ids must not be reused. The writer's PRAGMAs are invisible to other processes, so the relay
fsyncs the files itself: everything that a reader saw was written to one of them before.
"""

import os
from contextlib import suppress

__all__ = ["flush_files"]

_SIDE_FILES = ("-wal", "-journal")

_kept: dict[tuple[int, int], int] = {}
"""Descriptors of database files by (device, inode), open until the process ends: closing any
descriptor of a file drops all POSIX locks that this process has on it, SQLite's own included."""


def flush_files(path: str) -> None:
    """Fsync a database file, its side files and its folder.

    The WAL goes first: pages that a checkpoint moves out of it meanwhile are in the database file
    by the time that is flushed. A rollback journal is flushed, and so is its deletion through the
    folder, because it would undo the last commit if it reappeared.

    Raises:
        OSError: a file cannot be flushed.
    """
    for ending in _SIDE_FILES:
        with suppress(FileNotFoundError):
            _flush(path + ending)
    os.fsync(_descriptor(path))
    _flush(os.path.dirname(path))


def _flush(path: str) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def _descriptor(path: str) -> int:
    status = os.stat(path)
    key = (status.st_dev, status.st_ino)
    if key not in _kept:
        _kept[key] = os.open(path, os.O_RDONLY)
    return _kept[key]
