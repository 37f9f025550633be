"""Garbage collector settings for a process that only runs a relay or a projection."""

import gc

__all__ = ["tune_gc"]

YOUNG_OBJECTS = 200_000
"""Net container allocations between collections; more than a full page of rows creates."""


def tune_gc() -> None:
    """Make the cyclic garbage collector run rarely.

    A page of rows is a hundred thousand tuples, freed by reference counting once they are
    published. At the default threshold of 700 the collector traverses them repeatedly, which took
    60 % of the relay's time. Cycles are still collected, only later.
    """
    gc.collect()
    gc.freeze()
    gc.set_threshold(YOUNG_OBJECTS, 20, 20)
