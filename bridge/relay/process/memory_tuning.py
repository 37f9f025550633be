"""Garbage collector and allocator settings for a process that only runs a relay or a projection."""

import ctypes
import gc
import platform

__all__ = ["disable_fastbins", "tune_gc"]

YOUNG_OBJECTS = 200_000
"""Net container allocations between collections; more than a full page of rows creates."""

_M_MXFAST = 1
"""The parameter of ``mallopt`` for the largest block that goes into a fastbin.

https://man7.org/linux/man-pages/man3/mallopt.3.html
"""


def tune_gc() -> None:
    """Make the cyclic garbage collector run rarely.

    A page of rows is a hundred thousand tuples, freed by reference counting once they are
    published. At the default threshold of 700 the collector traverses them repeatedly, which took
    60 % of the relay's time. Cycles are still collected, only later.
    """
    gc.collect()
    gc.freeze()
    gc.set_threshold(YOUNG_OBJECTS, 20, 20)


def disable_fastbins() -> None:
    """Have glibc merge small blocks when they are freed; do nothing with another C library.

    The Kafka client allocates a block for each header, and frees it without the interpreter lock.
    With fastbins, the next large allocation merges all those blocks, and usually holds that lock.
    """
    if platform.libc_ver()[0] == "glibc":
        ctypes.CDLL(None).mallopt(_M_MXFAST, 0)
