"""An in-memory database with PostgreSQL's transaction semantics: open, prepared, aborted, lost.

Tests and simulations use it to stage interleavings that a real server produces only by chance. The
caller chooses times, ids and crashes; nothing happens by itself.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from threading import RLock

from bridge.core.model.pg_snapshot import PgSnapshot
from bridge.core.model.rows import JournalRow
from bridge.errors import OperatorError

__all__ = ["MemoryDatabase", "MemoryTransaction", "StoredRow"]

State = Mapping[tuple[str, str, str], str]


@dataclass(frozen=True, slots=True)
class StoredRow:
    """A row with the id of the transaction that inserted it."""

    txid: int
    row: JournalRow


@dataclass(frozen=True, slots=True)
class _Ended:
    """A transaction's end in the log; a rolled-back one has no rows."""

    txid: int
    rows: tuple[StoredRow, ...]
    state: State


class MemoryDatabase:
    """Rows, open transactions and the write-ahead log.

    Attributes:
        system, timeline: the database's identity.
        lives: counts crashes; a connection from before the last one is dead.
        history: the length of the log at the end of each earlier timeline.
    """

    def __init__(self, system: str = "memory", timeline: int = 1) -> None:
        self.system = system
        self.timeline = timeline
        self.lives = 0
        self.history: dict[int, int] = {}
        self.lock = RLock()
        self._next_txid = 1
        self._latest_ended = 0
        self._next_ordering = 1
        self._open: set[int] = set()
        self._prepared: set[int] = set()
        self._log: list[_Ended] = []
        self._flushed = 0

    def begin(self) -> MemoryTransaction:
        """Start a transaction; it gets its id with its first write."""
        return MemoryTransaction(self, self.lives)

    def snapshot(self) -> PgSnapshot:
        """Return the equivalent of ``pg_current_snapshot()``."""
        with self.lock:
            xmax = self._latest_ended + 1
            xip = frozenset(txid for txid in self._open if txid < xmax)
            return PgSnapshot(min(xip, default=xmax), xmax, xip)

    def open_transactions(self) -> frozenset[int]:
        """Return the ids of the transactions that have one and have not ended."""
        with self.lock:
            return frozenset(self._open)

    @property
    def highest_ordering(self) -> int:
        """The last allocated row id; 0 if there is none."""
        return self._next_ordering - 1

    @property
    def flushed(self) -> int:
        """The log position: the number of durable transactions."""
        return self._flushed

    def rows(self) -> Iterator[StoredRow]:
        """Yield all committed rows."""
        return (stored for ended in self._log for stored in ended.rows)

    def durable(self) -> list[tuple[StoredRow, ...]]:
        """Return the rows of each flushed transaction, in log order."""
        return [ended.rows for ended in self._log[: self._flushed]]

    def state(self) -> dict[tuple[str, str, str], str]:
        """Return `bridge_state` as (app, journal, key) → value."""
        found: dict[tuple[str, str, str], str] = {}
        for ended in self._log:
            found.update(ended.state)
        return found

    def write_state(self, values: State) -> None:
        """Write into `bridge_state`, durably."""
        with self.lock:
            self.end(self.take_txid(), (), values, durable=True)

    def repeat(self, row: JournalRow) -> None:
        """Insert a row a second time, as when its insert trigger fires again."""
        with self.lock:
            txid = self.take_txid()
            sort_key = (self.take_ordering(), row.persistence_id, row.sequence_nr)
            self._finish(txid, (StoredRow(txid, row._replace(place=sort_key)),), {})

    def flush(self) -> None:
        """Make all ended transactions durable."""
        with self.lock:
            self._flushed = len(self._log)

    def crash(self) -> None:
        """Lose open transactions, and commits that were not flushed.

        Their transaction ids are reused, as on a real server; row ids are not. Prepared
        transactions survive.
        """
        with self.lock:
            self.lives += 1
            self._open = set(self._prepared)
            del self._log[self._flushed :]
            self._latest_ended = max([0, *self._prepared, *(ended.txid for ended in self._log)])
            self._next_txid = self._latest_ended + 1

    def promote(self, received: int | None = None) -> None:
        """Continue on a standby that has the log up to `received`; by default, all that is durable.

        Open transactions are lost, as in a crash.
        """
        with self.lock:
            self._flushed = min(self._flushed, self._flushed if received is None else received)
            self.crash()
            self.history = {**self.history, self.timeline: self._flushed}
            self.timeline += 1

    @contextmanager
    def restored_later(self) -> Iterator[None]:
        """Restore the log at the end of the block to its state at the start."""
        with self.lock:
            kept, timeline, history = list(self._log), self.timeline, self.history
        yield
        with self.lock:
            self._log, self._flushed = kept, len(kept)
            self.timeline, self.history = timeline, history
            self._prepared.clear()
            self.lives += 1

    def take_txid(self) -> int:
        """Allocate the id of a transaction that starts to write."""
        with self.lock:
            txid = self._next_txid
            self._next_txid += 1
            self._open.add(txid)
            return txid

    def prepare(self, txid: int) -> None:
        """Let an open transaction outlive crashes, as the first phase of a two-phase commit."""
        with self.lock:
            self._prepared.add(txid)
            self.flush()

    def is_prepared(self, txid: int | None) -> bool:
        """Return whether a transaction is prepared, and has not ended."""
        return txid in self._prepared

    def take_ordering(self) -> int:
        """Allocate the id of a new row; it is never reused."""
        with self.lock:
            self._next_ordering += 1
            return self._next_ordering - 1

    def end(self, txid: int, rows: tuple[StoredRow, ...], state: State, *, durable: bool) -> None:
        """End a transaction.

        Raises:
            OperatorError: a row of the same identity was committed before.
        """
        with self.lock:
            taken = {stored.row[:2] for stored in self.rows()}
            duplicate = next((stored.row for stored in rows if stored.row[:2] in taken), None)
            if duplicate is not None:
                raise OperatorError(f"event {duplicate[0]!r}/{duplicate[1]} exists already")
            self._finish(txid, rows, state)
            if durable or txid in self._prepared:
                self._prepared.discard(txid)
                self.flush()

    def _finish(self, txid: int, rows: tuple[StoredRow, ...], state: State) -> None:
        self._open.discard(txid)
        self._latest_ended = max(self._latest_ended, txid)
        self._log.append(_Ended(txid, rows, state))


class MemoryTransaction:
    """One transaction of a writer.

    Attributes:
        txid: None until the first write.
    """

    def __init__(self, database: MemoryDatabase, life: int) -> None:
        self._database = database
        self._life = life
        self._rows: list[StoredRow] = []
        self._prepared = False
        self.txid: int | None = None

    def take_id(self) -> int:
        """Allocate the transaction's id now, before anything is written."""
        self._require_alive()
        if self.txid is None:
            self.txid = self._database.take_txid()
        return self.txid

    def append(
        self,
        persistence_id: str,
        sequence_nr: int,
        *,
        payload: bytes | None = b"{}",
        tags: tuple[str, ...] = (),
        timestamp_ms: int = 0,
        event_type: str | None = None,
        content_type: str | None = None,
        metadata: tuple[tuple[str, str], ...] = (),
    ) -> None:
        """Insert an event; see :class:`bridge.core.model.rows.JournalRow` for the values."""
        txid = self.take_id()
        sort_key = (self._database.take_ordering(), persistence_id, sequence_nr)
        row = JournalRow(
            persistence_id,
            sequence_nr,
            payload,
            tuple(dict.fromkeys(tag for tag in tags if tag)),
            timestamp_ms,
            event_type,
            content_type,
            metadata,
            sort_key,
        )
        self._rows.append(StoredRow(txid, row))

    def savepoint(self) -> int:
        """Return a savepoint for `rollback_to`."""
        return len(self._rows)

    def rollback_to(self, mark: int) -> None:
        """Undo all inserts since a savepoint."""
        self._require_alive()
        del self._rows[mark:]

    def prepare(self) -> None:
        """Prepare the transaction: it survives crashes until `commit` or `rollback`."""
        self._database.prepare(self.take_id())
        self._prepared = True

    def commit(self, *, durable: bool = True) -> None:
        """Make the rows visible; without `durable` a crash may roll them back."""
        self._end(tuple(self._rows), durable)

    def rollback(self) -> None:
        """Abort; as on a real server, this is not flushed."""
        self._end((), durable=False)

    def _end(self, rows: tuple[StoredRow, ...], durable: bool) -> None:
        self._require_alive()
        if self.txid is not None:
            self._database.end(self.txid, rows, {}, durable=durable)
        self._life, self._prepared = -1, False

    def _require_alive(self) -> None:
        survived = self._prepared and self._database.is_prepared(self.txid)
        if self._life != self._database.lives and not survived:
            raise RuntimeError("the transaction has ended, normally or by a crash")
