"""Transaction recovery: determine which transactions were committed when markers are missing.

Kafka can end a transaction without writing its marker to every partition. The records there stay
open, and the same producer's next marker decides them too. So a relay first aborts all of them,
then finds those that it had committed, and publishes them again.

Each transaction writes its id to every partition that it touches, including the cursor's. All
transactions of a producer except the last are committed, because a producer is dropped after its
first failure.
"""

from collections.abc import Collection, Iterable, Sequence
from typing import Generic, NamedTuple, TypeVar

__all__ = ["InvisibleRecord", "TransactionId", "committed_but_invisible", "last_committed_cursor"]

R = TypeVar("R")


class TransactionId(NamedTuple):
    """Identifies one transaction of a shard. Later transactions compare greater.

    Attributes:
        producer: counts the shard's producers. If a producer commits nothing, the next one reuses
            its number.
        number: counts the producer's transactions.
    """

    producer: int
    number: int

    @property
    def next(self) -> "TransactionId":
        """The same producer's next transaction."""
        return self._replace(number=self.number + 1)

    @property
    def successor(self) -> "TransactionId":
        """The next producer's first transaction."""
        return TransactionId(self.producer + 1, 0)


class InvisibleRecord(NamedTuple, Generic[R]):
    """A record that ``read_committed`` consumers do not receive.

    Attributes:
        transaction: None means the transaction of the preceding record.
    """

    transaction: TransactionId | None
    record: R


def committed_but_invisible(tail: Iterable[InvisibleRecord[R]], last: TransactionId) -> list[R]:
    """Return the invisible records whose transactions were committed, in order.

    Only the producer of `last` counts: it recovered its predecessors' records before it wrote any.

    Args:
        tail: a partition's records after its last visible one.
        last: the last committed transaction.
    """
    runs: dict[TransactionId, list[R]] = {}
    run: list[R] = []
    for transaction, record in tail:
        if transaction is not None:
            # A repeated id means that the earlier attempt was aborted.
            runs.pop(transaction, None)
            run = runs[transaction] = []
        run.append(record)
    committed = [run for id_, run in runs.items() if (last.producer, 0) <= id_ <= last]
    return [record for run in committed for record in run]


def last_committed_cursor(
    cursors: Sequence[InvisibleRecord[R]], seen: Collection[TransactionId]
) -> tuple[TransactionId, R] | None:
    """Return the last invisible cursor whose transaction was committed; None if there is none.

    If ``read_committed`` consumers see none of a transaction's records, it is treated as aborted
    and its rows are published again.

    Args:
        seen: the transactions that have visible records.
    """
    for transaction, record in reversed(cursors):
        if transaction is not None and transaction in seen:
            return transaction, record
    return None
