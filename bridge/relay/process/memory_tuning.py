"""Interpreter and allocator settings for a process that only runs a relay or a projection."""

import ctypes
import gc
import platform
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from bridge.kafka.client.lifecycle import collect_garbage

__all__ = ["collect_until", "collecting_garbage", "tune_gc", "tune_relay"]

YOUNG_OBJECTS = 200_000
"""Net container allocations between collections; more than a full page of rows creates."""

_SWITCH_S = 0.0005
"""How long a thread waits for the interpreter lock after each response; by default 5 ms."""

_REUSED_BYTES = 32 * 2**20
# https://man7.org/linux/man-pages/man3/mallopt.3.html
_M_MXFAST, _M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD = 1, -1, -3
_REST_FACTOR = 500
"""Pause this many times as long as a collection took. It stops all threads, so it must be too rare
to show in the 99th percentile of the latency."""

_SHORTEST_PAUSE_S, _LONGEST_PAUSE_S = 5.0, 60.0


def tune_gc() -> None:
    """Make the cyclic garbage collector run rarely.

    A page of rows is a hundred thousand tuples, freed by reference counting once they are
    published. At the default threshold of 700 the collector traverses them repeatedly, which took
    60 % of the relay's time. Cycles are left to `collecting_garbage`.
    """
    gc.collect()
    gc.freeze()
    gc.set_threshold(YOUNG_OBJECTS, 20, 20)


def tune_relay() -> None:
    """Switch threads sooner, and tune the allocator if it is glibc's.

    librdkafka allocates a block for each header, and frees it without the interpreter lock. With
    fastbins, the next large allocation merges all those blocks, and usually holds that lock.
    By default, glibc also maps new pages for each request's buffers of megabytes.
    """
    sys.setswitchinterval(_SWITCH_S)
    if platform.libc_ver()[0] == "glibc":
        mallopt = ctypes.CDLL(None).mallopt
        mallopt(_M_MXFAST, 0)
        mallopt(_M_MMAP_THRESHOLD, _REUSED_BYTES)
        mallopt(_M_TRIM_THRESHOLD, _REUSED_BYTES)


def release_free_memory() -> None:
    """Return glibc's free pages to the system.

    Each of its arenas keeps the most that its threads have ever used, and the threads of new Kafka
    clients take turns in all arenas.
    """
    if platform.libc_ver()[0] == "glibc":
        ctypes.CDLL(None).malloc_trim(0)


@contextmanager
def collecting_garbage() -> Iterator[None]:
    """Run full collections on another thread while the block runs.

    The interpreter starts one after a number of allocations, which `tune_gc` raises. A cycle of a
    few objects can hold a connection and megabytes outside the interpreter, and a relay that only
    reconnects would run out of memory before it reached that number.
    """
    ended = threading.Event()
    threading.Thread(
        target=collect_until, args=(ended.wait,), name="bridge-gc", daemon=True
    ).start()
    try:
        yield
    finally:
        ended.set()


def collect_until(wait: Callable[[float], bool]) -> None:
    """Collect after each pause, until `wait`, which takes seconds, returns True."""
    pause_s = _SHORTEST_PAUSE_S
    while not wait(pause_s):
        began_s = time.thread_time()
        collect_garbage()
        release_free_memory()
        rest_s = _REST_FACTOR * (time.thread_time() - began_s)
        pause_s = min(max(rest_s, _SHORTEST_PAUSE_S), _LONGEST_PAUSE_S)
