"""Simulated applications that write to the journal, with the mistakes that real ones make."""

from collections import Counter
from random import Random

from tests.doubles.journals.database import MemoryTransaction
from tests.simulation.cluster import SimDatabase
from tests.simulation.oracle import POISONED, Oracle, number_of
from tests.simulation.plan import BY_HEADS, Plan, RandomStreams
from tests.simulation.scheduler import Process, Scheduler
from tests.simulation.snapshots import Snapshots

__all__ = ["STORE_BEGAN_MS", "Writers"]

_TAGS = ((), ("a",), ("a",), ("b",), ("a", "b"), ("a", "c"))
STORE_BEGAN_MS = 1_700_000_000_000
"""The store's clock at the start of a run."""

_POISONED = 0.02
"""Share of the events."""

_LOCK_PAUSE_MS = 200.0
"""Pause of a writer that waits for another one."""

_IMPOSSIBLE = {
    "counter": {"inversion", "repeated_row"},  # one writer waits for the other
    "binlog": {"prepared"},  # the relay stops at such an event
    # Each insert is a new event, and its number is that of its commit.
    "unnumbered_wal": {"inversion", "repeated_row"},
    "unnumbered_binlog": {"inversion", "repeated_row", "prepared"},
    **{ordering: {"prepared"} for ordering in BY_HEADS},
}
"""The faults that writers do not cause, by ordering."""


class Writers:
    """All writers of a world.

    Attributes:
        stopping: they begin no further transaction.
        snapshots: None if they delete no events.
    """

    def __init__(
        self,
        plan: Plan,
        streams: RandomStreams,
        scheduler: Scheduler,
        database: SimDatabase,
        oracle: Oracle,
        counts: Counter[str],
    ) -> None:
        self._plan = plan
        self._scheduler = scheduler
        self._database = database
        self._oracle = oracle
        self._counts = counts
        self._poison = streams.of("poison")
        self._locked: set[str] = set()
        self.stopping = False
        self.snapshots = None
        if plan.deletes:
            self.snapshots = Snapshots(database, oracle, streams.of("snapshots"), counts)
            self.snapshots.before_init(plan.entities, STORE_BEGAN_MS - 60_000)
        process = Process("writers")
        self.fibers = [
            scheduler.spawn(process, _Writer(self, streams.of(f"writer-{i}")).run)
            for i in range(plan.writers)
        ]

    @property
    def done(self) -> bool:
        """Whether all of them have ended."""
        return all(fiber.done for fiber in self.fibers)

    def has(self, fault: str) -> bool:
        """Return whether writers cause this fault."""
        possible = self._plan.faults - _IMPOSSIBLE.get(self._plan.ordering, set())
        return fault in possible

    def lock(self, rng: Random) -> str | None:
        """An entity that no other writer works on; None when there is none."""
        free = [f"e-{i}" for i in range(self._plan.entities) if f"e-{i}" not in self._locked]
        if not free:
            return None
        entity = rng.choice(free)
        self._locked.add(entity)
        return entity

    def unlock(self, entity: str) -> None:
        """Another writer may have it."""
        self._locked.discard(entity)

    def begin(self) -> MemoryTransaction:
        """A transaction."""
        self._counts["transactions"] += 1
        return self._database.begin()

    def next_number(self, entity: str) -> int:
        """The entity's next sequence number, as the journal shows it."""
        taken = [s.row[1] for s in self._database.rows() if s.row[0] == entity]
        number = max(taken) + 1 if taken else self._plan.first_number
        self._counts["from_zero"] += number == 0
        return number

    def insert(self, tx: MemoryTransaction, entity: str, number: int, rng: Random) -> None:
        """Insert an event, caused by what can be seen."""
        while not self._database.gives_id(tx.take_id()):
            self.sleep(_LOCK_PAUSE_MS)
        seen = [number_of(stored.row) for stored in self._database.rows()][-12:]
        causes = rng.sample(seen, min(2, len(seen)))
        tags: tuple[str, ...] = rng.choice(_TAGS)
        size = 0
        if self.has("poison") and self._poison.random() < _POISONED:
            self._counts["poison"] += 1
            tags, size = (*tags, POISONED), 3_000
        row = self._oracle.write((entity, number), tags, causes)
        content = {"payload": str(row.number).encode().ljust(size)}
        if tags and row.topics <= set(self._plan.compacted) and row.number % 4 == 0:
            content = {"payload": None, "event_type": str(row.number)}
        tx.append(entity, number, **content, tags=tags, timestamp_ms=self._time_ms())
        self._counts["rows_written"] += 1

    def _time_ms(self) -> int:
        """The clock of a writer: some are wrong, and all are read before the commit."""
        skew_ms = self._oracle.last_number % 5 * 400 - 800
        return STORE_BEGAN_MS + int(self._scheduler.now_ms) + skew_ms

    def repeat_one(self, rng: Random) -> None:
        """The trigger of a row fires again."""
        rows = list(self._database.rows())
        if rows:
            self._database.repeat(rng.choice(rows[-10:]).row)
            self._counts["repeated_row"] += 1

    def sleep(self, ms: float) -> None:
        """Let other fibers run."""
        self._scheduler.sleep(ms)

    def count(self, what: str) -> None:
        """Count an occurrence."""
        self._counts[what] += 1


class _Writer:
    def __init__(self, writers: Writers, rng: Random) -> None:
        self._all = writers
        self._rng = rng

    def run(self) -> None:
        while not self._all.stopping:
            self._all.sleep(self._rng.expovariate(1 / 150))
            entity = self._all.lock(self._rng)
            if entity is None:
                continue
            try:
                self._write(entity)
                if self._all.snapshots:
                    self._all.snapshots.after_write(entity)
            except RuntimeError:  # the database crashed under it
                self._all.count("transactions_lost")
            finally:
                self._all.unlock(entity)
            if self._all.has("repeated_row") and self._rng.random() < 0.08:
                self._all.repeat_one(self._rng)

    def _write(self, entity: str) -> None:
        rng, tx = self._rng, self._all.begin()
        if rng.random() < 0.4:
            tx.take_id()
            self._all.sleep(rng.choice((0.0, 5.0, 80.0)))
        number = self._all.next_number(entity)
        if self._all.has("inversion") and rng.random() < 0.5:
            self._invert(tx, entity, number)
            return
        for more in range(rng.randint(1, 3)):
            self._all.insert(tx, entity, number + more, rng)
            self._all.sleep(rng.choice((0.0, 0.0, 3.0)))
        self._end(tx)

    def _invert(self, tx: MemoryTransaction, entity: str, number: int) -> None:
        """Number n+1, on another connection, is committed before n."""
        second = self._all.begin()
        self._all.insert(tx, entity, number, self._rng)
        self._all.insert(second, entity, number + 1, self._rng)
        second.commit()
        self._all.count("inversion")
        self._all.sleep(self._rng.choice((100.0, 900.0, 4_000.0)))
        tx.commit()

    def _end(self, tx: MemoryTransaction) -> None:
        rng = self._rng
        self._all.sleep(rng.choice((0.0, 2.0, 10.0)))
        if self._all.has("prepared") and rng.random() < 0.2:
            tx.prepare()
            self._all.count("prepared")
            self._all.sleep(rng.choice((0.0, 200.0, 9_000.0)))
        if self._all.has("late_commit") and rng.random() < 0.2:
            self._all.sleep(rng.choice((200.0, 1_500.0, 9_000.0)))
            self._all.count("late_commit")
        if self._all.has("rollback") and rng.random() < 0.2:
            tx.rollback()
            self._all.count("rollback")
        else:
            tx.commit(durable=rng.random() < 0.6)
