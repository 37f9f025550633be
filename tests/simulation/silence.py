"""Suppresses the relays' logs, because thousands of runs fail on purpose."""

import logging
from collections.abc import Iterator
from contextlib import contextmanager

import structlog

__all__ = ["silenced"]


@contextmanager
def silenced() -> Iterator[None]:
    """Only critical messages are logged inside."""
    before = structlog.get_config()
    structlog.configure(
        wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL),
        cache_logger_on_first_use=False,
    )
    try:
        yield
    finally:
        structlog.configure(**before)
