"""Writers that survive crashes of their server: many small transactions, some rolled back."""

import random
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import closing, contextmanager
from itertools import count
from types import TracebackType
from typing import Any, Self

import psycopg
import pymysql

from tests.hostile.events import Event, EventId
from tests.hostile.plans import ALL_EVENTS
from tests.hostile.targets import BRIDGE, HostileTarget
from tests.integration.stage import TAG

__all__ = ["Appenders", "Load"]

_ENTITIES = 5
_LATE_S = (0.05, 2.0)
_SERVER_IS_DOWN = (psycopg.OperationalError, pymysql.OperationalError, pymysql.InterfaceError)


class Appenders(ABC):
    """Writer threads, as a context manager. The journal's final contents are the ground truth.

    Attributes:
        committed: events whose commit has returned.
    """

    def __init__(self, threads: int, seed: int) -> None:
        self._stopped = threading.Event()
        self._errors: list[BaseException] = []
        self.committed = 0
        self._threads = [
            threading.Thread(target=self._run, args=(n, random.Random(f"{seed}/{n}")), daemon=True)
            for n in range(threads)
        ]

    def __enter__(self) -> Self:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.stop()

    def stop(self) -> None:
        """Stop the writers."""
        self._stopped.set()
        for thread in self._threads:
            thread.join(60)
        if self._errors:
            raise AssertionError("a writer failed") from self._errors[0]

    @abstractmethod
    def _work(self, number: int, rng: random.Random) -> None:
        """Run one writer thread until it is stopped."""

    def _run(self, number: int, rng: random.Random) -> None:
        try:
            self._work(number, rng)
        except Exception as error:  # noqa: BLE001 - raised again where the load ends
            self._errors.append(error)


class Load(Appenders):
    """Transactions on an SQL database.

    Args:
        asynchronous: commit without waiting for the disk.
        hostile: some transactions stay open for long, and some events are effects of others' that
            their writer saw committed; all have the tag `ALL_EVENTS` as well.
        pause_s: between two transactions of a thread.
        target: the journal.
    """

    def __init__(
        self,
        url: str,
        *,
        threads: int = 3,
        asynchronous: bool = False,
        hostile: bool = False,
        pause_s: float = 0.002,
        seed: int = 1,
        target: HostileTarget = BRIDGE,
    ) -> None:
        super().__init__(threads, seed)
        self._target = target
        self._url = url
        self._entities = [f"w{n}-{m}" for n in range(threads) for m in range(_ENTITIES)]
        self._hostile = hostile
        self._tags = (TAG, ALL_EVENTS) if hostile else (TAG,)
        self._pause_s = pause_s
        self._asynchronous = asynchronous
        self._attempts = count(1)

    def _work(self, number: int, rng: random.Random) -> None:
        while not self._stopped.is_set():
            try:
                with closing(self._target.connect(self._url)) as connection:
                    self._write(connection, number, rng)
            except _SERVER_IS_DOWN:
                self._stopped.wait(0.05)  # the server is down: that is what the test is about

    def _write(self, connection: Any, number: int, rng: random.Random) -> None:
        if self._asynchronous:
            connection.execute("SET synchronous_commit = off")
        while not self._stopped.is_set():
            entity = f"w{number}-{rng.randrange(_ENTITIES)}"
            kind = rng.random()
            if kind < 0.2:
                self._only_take_an_id(connection, rng)
            else:
                self._append(connection, entity, rng, undo=kind < 0.4)
            time.sleep(self._pause_s)

    def _append(self, connection: Any, entity: str, rng: random.Random, *, undo: bool) -> None:
        number = rng.choice((1, 1, 2, 5))
        with _transaction(connection, undo=undo):
            head = self._target.head(connection, entity) or EventId(entity, 0)
            numbers = range(head.sequence_nr + 1, head.sequence_nr + 1 + number)
            cause = self._cause(connection, entity, rng)
            self._target.append(
                connection,
                [
                    Event(EventId(entity, n), self._tags, cause, next(self._attempts))
                    for n in numbers
                ],
            )
            if self._hostile and rng.random() < 0.05:
                self._stopped.wait(rng.uniform(*_LATE_S))
        if not undo:
            self.committed += number

    def _cause(self, connection: Any, entity: str, rng: random.Random) -> EventId | None:
        """Pick an event that another writer has committed, as the cause of the next one."""
        if not self._hostile or rng.random() < 0.7:
            return None
        others = [one for one in self._entities if one != entity]
        return self._target.head(connection, rng.choice(others))

    def _only_take_an_id(self, connection: Any, rng: random.Random) -> None:
        """Raise the xmax of PostgreSQL's snapshots with a transaction that writes nothing."""
        with _transaction(connection, undo=rng.random() < 0.5):
            if isinstance(connection, psycopg.Connection):
                connection.execute("SELECT pg_current_xact_id()")


@contextmanager
def _transaction(connection: Any, *, undo: bool) -> Iterator[None]:
    """Run one transaction on an autocommit session, which is abandoned if the body fails."""
    connection.execute("BEGIN")
    yield
    connection.execute("ROLLBACK" if undo else "COMMIT")
