"""Suppresses the relays' logs, because thousands of runs fail on purpose."""

import logging
from collections.abc import Iterator
from contextlib import contextmanager

__all__ = ["silenced"]


@contextmanager
def silenced() -> Iterator[None]:
    """Only critical messages are logged inside."""
    logger = logging.getLogger("bridge")
    before = logger.level
    logger.setLevel(logging.CRITICAL)
    try:
        yield
    finally:
        logger.setLevel(before)
