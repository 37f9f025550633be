"""Periodic background checks of the database and the brokers."""

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from bridge.drivers.failures import DeadlockError
from bridge.errors import BridgeError, UnavailableError
from bridge.journals.ports.seal import SealedError
from bridge.logs import get_logger

__all__ = ["OVERDUE_S", "CheckOutcome", "PeriodicCheck", "failure_of", "overdue", "run_checks"]

_log = get_logger("bridge.service")


OVERDUE_S = 20.0
"""Time-out of a reachability check. It exceeds the clients' own 10 to 15 s, so that their more
specific error comes first.
"""

_END_S = 2.0
"""How long shutdown waits for checks that are blocked on a server."""


@dataclass(frozen=True, slots=True)
class CheckOutcome[T]:
    """The latest run of a check: a value or an error; neither before the first run has ended."""

    value: T | None = None
    error: BridgeError | None = None


class PeriodicCheck[T]:
    """Repeats a measurement on its own thread, so that a slow server delays no other check.

    Args:
        subject: what is queried, for messages.
        measure: raises BridgeError.
        limit_s: a run that takes longer counts as failed until it ends; None: no limit.
        close: releases what `measure` keeps open; called after a failure and at the end.
    """

    def __init__(
        self,
        subject: str,
        measure: Callable[[], T],
        interval_s: float,
        limit_s: float | None = None,
        close: Callable[[], None] = lambda: None,
        clock_s: Callable[[], float] = time.monotonic,
    ) -> None:
        self._subject = subject
        self._measure = measure
        self._interval_s = interval_s
        self._limit_s = limit_s
        self._close = close
        self._clock_s = clock_s
        self._began_s: float | None = None
        self._result: CheckOutcome[T] = CheckOutcome()

    @property
    def result(self) -> CheckOutcome[T]:
        """The latest result, or an error if the current run is overdue."""
        began_s, limit_s, result = self._began_s, self._limit_s, self._result
        if began_s is None or limit_s is None or self._clock_s() - began_s <= limit_s:
            return result
        return result if result.error else CheckOutcome(error=overdue(self._subject, limit_s))

    def repeat(self, stop: threading.Event) -> None:
        """Run until `stop` is set."""
        while not stop.is_set():
            self._began_s = self._clock_s()
            try:
                self._result = CheckOutcome(self._measure())
            except DeadlockError:  # no outage, so the last result stands
                self._close()
            except Exception as error:  # noqa: BLE001 - monitoring must not end the process
                self._result = CheckOutcome(
                    error=failure_of(self._subject, error, self._result.error)
                )
                self._close()
            self._began_s = None
            stop.wait(self._interval_s)
        self._close()


@contextmanager
def run_checks(*checks: PeriodicCheck[Any]) -> Iterator[None]:
    """Repeat the checks while the block runs."""
    stop = threading.Event()
    threads = [
        threading.Thread(target=check.repeat, args=(stop,), name="bridge-check", daemon=True)
        for check in checks
    ]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        stop.set()
        deadline_s = time.monotonic() + _END_S
        for thread in threads:
            thread.join(max(0.0, deadline_s - time.monotonic()))


def overdue(subject: str, limit_s: float) -> BridgeError:
    """Return the error of a check that gets no response."""
    return UnavailableError(
        f"checking {subject}: no response within {limit_s:.0f} s",
        "check that the server is up and not overloaded",
        code="check-overdue",
    )


def failure_of(subject: str, raised: Exception, previous: BridgeError | None) -> BridgeError:
    """Convert a check's exception, and log it unless the previous run had the same error code."""
    if isinstance(raised, BridgeError):
        error = raised.detached()
    else:
        error = BridgeError(f"checking {subject}: {type(raised).__name__}", "report it")
    is_new = previous is None or previous.code != error.code
    if is_new and not isinstance(error, SealedError):
        unexpected = not isinstance(raised, BridgeError)
        _log.warning(
            "check_failed", check=subject, code=error.code, error=error.what, exc_info=unexpected
        )
    return error
