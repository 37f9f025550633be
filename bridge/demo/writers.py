"""Concurrent writers: the application that appends to the journal."""

import itertools
import json
import random
import threading
import time
from contextlib import closing
from dataclasses import dataclass
from functools import partial

from bridge.clock import wall_clock_ms
from bridge.core.model.rows import RowKey
from bridge.demo.background import Background
from bridge.demo.databases import DemoDatabase
from bridge.demo.scenario import ACCOUNTS, WRITERS, account, work_time_s

__all__ = ["CommittedEvent", "Writers"]


@dataclass(frozen=True, slots=True)
class CommittedEvent:
    """A committed event, as its writer saw it.

    Attributes:
        timestamp_ms: the event's timestamp.
        committed_ms: when the commit returned.
    """

    key: RowKey
    timestamp_ms: int
    committed_ms: int


class Writers:
    """Threads that append until they have written `events` events or `limit_s` has passed.

    Args:
        fair: take timestamps while other writers are locked out.
    """

    def __init__(self, database: DemoDatabase, events: int, limit_s: float, *, fair: bool) -> None:
        self.committed: list[CommittedEvent] = []
        self._database = database
        self._fair = fair
        self._numbers = itertools.count(1)
        self._events = events
        self._deadline = time.monotonic() + limit_s
        self._stop = threading.Event()
        self._threads = [
            Background(f"writer-{i}", partial(self._write, i), self._stop.set)
            for i in range(WRITERS)
        ]

    @property
    def done(self) -> bool:
        """Whether all writers have finished. Re-raises a writer's failure."""
        for thread in self._threads:
            thread.check()
        return not any(thread.alive for thread in self._threads)

    def stop(self) -> None:
        """Stop the writers and wait for their threads."""
        self._stop.set()
        for thread in self._threads:
            thread.join()

    def _write(self, writer: int) -> None:
        accounts = [account(n) for n in range(writer, ACCOUNTS, WRITERS)]
        last = dict.fromkeys(accounts, 0)
        with closing(self._database.connect()) as session:
            while (number := next(self._numbers)) <= self._events and not self._is_over():
                pid = random.choice(accounts)
                key = RowKey(pid, last[pid] + 1)
                payload = json.dumps({"amount": random.randint(1, 100)})
                work = partial(self._stop.wait, work_time_s(number))
                at_ms = session.append(key, payload, work, fair=self._fair)
                last[pid] += 1
                self.committed.append(CommittedEvent(key, at_ms, wall_clock_ms()))

    def _is_over(self) -> bool:
        return self._stop.is_set() or time.monotonic() > self._deadline
