"""Limits repeated log lines: bridge's at every poll, and client libraries' during an outage."""

import logging
import math
import re
import threading
import time
from collections.abc import Callable, Hashable
from dataclasses import dataclass

from cachetools import TTLCache

from bridge.logs.logger import EventMessage

__all__ = ["ClientLogLimit", "LogRateLimiter"]


_CLIENTS = (
    "aiokafka",
    "botocore",
    "bridge.kafka",  # librdkafka
    "cassandra",
    "psycopg",
    "pymongo",
    "pymysqlreplication",
    "urllib3",
    "uvicorn",
)
_PERIOD_S = 30.0
_MAX_KINDS = 100
"""The most kinds of lines that are tracked separately; all others share one limit."""

_KIND_LENGTH = 120
_NUMBERS = re.compile(r"0x[0-9a-f]+|\d+")


class LogRateLimiter:
    """Allows each key once per `quiet_s` seconds of the monotonic clock `clock_s`."""

    def __init__(self, quiet_s: float, clock_s: Callable[[], float] = time.monotonic) -> None:
        self._logged = TTLCache[Hashable, None](math.inf, quiet_s, clock_s)
        self._lock = threading.Lock()

    def due(self, key: Hashable) -> bool:
        """Return whether to log now. True starts a quiet period for `key`."""
        with self._lock:
            if key in self._logged:
                return False
            self._logged[key] = None
            return True


@dataclass(slots=True)
class _Kind:
    until_s: float
    suppressed: int = 0


class ClientLogLimit(logging.Filter):
    """Passes each kind of warning once in 30 s; the next one gets the count as ``suppressed``.

    Lines are of one kind when they differ only in numbers. Lines of bridge itself and of a
    projection's handler always pass, and so does debug output that the user has asked for.
    """

    def __init__(self, clock_s: Callable[[], float] = time.monotonic) -> None:
        super().__init__()
        self._clock_s = clock_s
        self._lock = threading.RLock()  # a finalizer may log in the middle of `filter`
        self._kinds: dict[str, _Kind] = {}

    def filter(self, record: logging.LogRecord) -> bool:
        ours = isinstance(record.msg, EventMessage | dict)  # structlog passes a dict
        if ours or record.levelno < logging.WARNING or not record.name.startswith(_CLIENTS):
            return True
        try:
            text = record.getMessage()
        except TypeError, ValueError:  # the handler reports it; a filter must not raise
            return True
        if text.startswith("TXNERR") and "(_PURGE_" in text:
            return False  # the publisher has dropped these records itself, and logs why
        key, now_s = _NUMBERS.sub("", text)[:_KIND_LENGTH], self._clock_s()
        with self._lock:
            if key not in self._kinds and len(self._kinds) >= _MAX_KINDS:
                self._kinds = {k: kind for k, kind in self._kinds.items() if kind.until_s > now_s}
                key = key if len(self._kinds) < _MAX_KINDS else ""
            kind = self._kinds.get(key)
            if kind is not None and now_s < kind.until_s:
                kind.suppressed += 1
                return False
            self._kinds[key] = _Kind(now_s + _PERIOD_S)
        if kind is not None and kind.suppressed:
            record.suppressed = kind.suppressed
        return True
