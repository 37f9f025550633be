"""Collects bridge's log events."""

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from bridge.logs.logger import EventMessage

__all__ = ["capture_logs"]


@contextmanager
def capture_logs() -> Iterator[list[dict[str, Any]]]:
    """Yield a list that gets the fields of each event of any level, `event` and `log_level`."""
    lines: list[dict[str, Any]] = []

    class Collector(logging.Handler):
        def emit(self, record: logging.LogRecord) -> None:
            if isinstance(message := record.msg, EventMessage):
                level = record.levelname.lower()
                lines.append({**message.fields, "event": message.event, "log_level": level})

    logger, collector = logging.getLogger("bridge"), Collector()
    before = logger.level
    logger.setLevel(logging.DEBUG)
    logger.addHandler(collector)
    try:
        yield lines
    finally:
        logger.removeHandler(collector)
        logger.setLevel(before)
