"""The product's clean-up on a simulated outbox table.

The queue, its position and the deletions are entries of the database's log. So a failover takes
back the last of them, as it does the last rows.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from unittest.mock import patch

from bridge.core.clean_up import DeletionProof, FilterHistory, OldRow, TagFilter
from bridge.core.clean_up_queue import Bundle, Entries, QueuedPosition
from bridge.core.model.cursor import Cursor, JournalIdentity, furthest_behind
from bridge.core.model.numbering import last_number
from bridge.core.model.positions import Position
from bridge.core.model.rows import JournalRow
from bridge.journals.ports.outbox_table import QUEUED_KEY
from bridge.relay.process.clean_up import schedule
from bridge.relay.shard import queue_writer
from tests.doubles.journals.identity import MemoryIdentity
from tests.doubles.kafka.adapters import MemoryCursorStore, MemoryParkedStore
from tests.simulation.cluster import CURSORS, PARKED, SimDatabase
from tests.simulation.network import BrokerLink, NetworkModel
from tests.simulation.oracle import Oracle, number_of

__all__ = ["SimOutboxTable", "at_simulated_pace", "proof_of", "waiting_rows"]

_STATE, _QUEUE, _DONE = "state", "queue", "done"


@contextmanager
def at_simulated_pace() -> Iterator[None]:
    """Shorten the pauses and the limits, so that a world reaches each of them among its faults."""
    with ExitStack() as stack:
        stack.enter_context(
            patch.multiple(queue_writer, PERIOD_MS=700.0, FLUSH_EVENTS=8, MAX_EVENTS=20)
        )
        stack.enter_context(
            patch.multiple(schedule, QUEUE_PERIOD_MS=500.0, POLL_MS=200.0, SWEEP_MS=3_000.0)
        )
        yield


def _values(database: SimDatabase, kind: str) -> dict[str, str]:
    return {key: text for (_, of, key), text in database.state().items() if of == kind and text}


def waiting_rows(database: SimDatabase) -> list[JournalRow]:
    """Return the committed rows that are neither deleted nor marked."""
    done = _values(database, _DONE)
    return [stored.row for stored in database.rows() if _key(stored.row) not in done]


def _key(row: JournalRow) -> str:
    return str(number_of(row))


@dataclass(frozen=True)
class SimOutboxTable:
    """See `bridge.journals.ports.outbox_table.OutboxTable`; any call may fail, before or after.

    Attributes:
        log_end: returns the position after so many transactions.
    """

    database: SimDatabase
    network: NetworkModel
    oracle: Oracle
    log_end: Callable[[int], Position]

    def stored(self, key: str) -> str | None:
        return self.network.query(lambda: _values(self.database, _STATE).get(key))

    def store(self, key: str, text: str) -> None:
        self._write(_STATE, {key: text})

    def require_identity(self, identity: JournalIdentity) -> None:
        witness = MemoryIdentity(("shop", "orders"), self.database, str, 0)
        self.network.query(lambda: witness.establish(identity))

    def old_rows(self, limit: int) -> list[OldRow]:
        return self.network.query(self._rows)[:limit]

    def rows_with_ids(self, event_ids: Sequence[str]) -> list[OldRow]:
        return [row for row in self.network.query(self._rows) if row.event_id in event_ids]

    def head(self, _rows: Sequence[OldRow]) -> Position:
        def end() -> Position:
            self.database.flush()
            return self.log_end(self.database.flushed)

        return self.network.query(end)

    def delete(self, rows: Sequence[OldRow]) -> int:
        def change() -> int:
            present = {row.key for row in self._rows()} & {row.key for row in rows}
            for key in sorted(present):
                self.oracle.clean_up(int(key))
            self.database.write_state({("", _DONE, key): "done" for key in present})
            return len(present)

        return self.network.query(change)

    mark = delete

    def listed_after(self, *_: object) -> tuple[()]:
        return ()

    def prepare_entries(self) -> None:
        pass

    def entries_of(self, events: Sequence[JournalRow]) -> Entries:
        keys = list(map(_key, events))
        numbers, tags = [row.sequence_nr for row in events], [row.tags for row in events]
        return Entries(numbers, keys, keys, tags, [0] * len(keys))

    def queued_position(self) -> QueuedPosition | None:
        text = self.stored(QUEUED_KEY)
        return None if text is None else QueuedPosition.parse(text)

    def enqueue(self, bundles: Iterable[Bundle], reached: QueuedPosition | None = None) -> None:
        for bundle in bundles:
            self._write(_QUEUE, {f"{bundle.time_ms} {bundle.id}": bundle.text})
        if reached is not None:
            self.store(QUEUED_KEY, reached.text)

    def bundles(self, after: Bundle | None, limit: int, *, only_due: bool) -> list[Bundle]:
        stored = self.network.query(lambda: _values(self.database, _QUEUE))
        found = sorted(Bundle(int(k.split()[0]), k.split()[1], text) for k, text in stored.items())
        found = [bundle for bundle in found if after is None or bundle > after]
        return [bundle for bundle in found if not (only_due and bundle.time_ms)][:limit]

    def dequeue(self, bundles: Sequence[Bundle]) -> None:
        self._write(_QUEUE, {f"{bundle.time_ms} {bundle.id}": "" for bundle in bundles})

    def close(self) -> None:
        pass

    def _rows(self) -> list[OldRow]:
        found = ((_key(row), row) for row in waiting_rows(self.database))
        return [OldRow((k,), k, k, row.persistence_id, row.tags, False, ()) for k, row in found]

    def _write(self, kind: str, values: dict[str, str]) -> None:
        state = {("", kind, key): text for key, text in values.items()}
        self.network.query(lambda: self.database.write_state(state))


def proof_of(
    link: BrokerLink, shards: int, table: SimOutboxTable
) -> tuple[Cursor, DeletionProof] | None:
    """See `bridge.relay.clean_up_proof.ProofReader`."""
    stores = (MemoryCursorStore(link, CURSORS, shard) for shard in range(shards))
    cursors = [cursor for store in stores if (cursor := store.latest())]
    slowest = furthest_behind(cursors)
    if not slowest or len(cursors) < shards or len({c.identity.timeline for c in cursors}) > 1:
        return None
    ledgers = [MemoryParkedStore(link, PARKED, shard).read() for shard in range(shards)]
    parked = {entity.persistence_id for ledger in ledgers for entity in ledger.entities.values()}
    table.require_identity(slowest.identity)
    passed = range(last_number(slowest.position) + 1)
    return slowest, DeletionProof([FilterHistory(TagFilter(("*",)))], passed, parked)
