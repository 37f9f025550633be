"""What Kafka did not mark: which transactions were committed, told by what they have left behind.

Kafka can end a transaction without writing its outcome into each of its partitions. There its
records stay undecided, and whatever the same producer ends next decides them, too. So a relay first
ends all of them as aborted; then it looks for those that it had committed, and writes them again.

Each transaction leaves its id in each partition that it writes to, the cursor's among them. Of one
producer all transactions but the last are committed: after a failure there is no further one.
"""

from collections.abc import Collection, Iterable, Sequence
from typing import Generic, NamedTuple, TypeVar

__all__ = ["InvisibleRecord", "TransactionId", "committed_but_invisible", "last_committed_cursor"]

R = TypeVar("R")


class TransactionId(NamedTuple):
    """One transaction of a shard; later ones compare greater.

    Attributes:
        producer: number of the producer among those of the shard. One that has committed nothing
            leaves its number to the next.
        number: of the transaction among the producer's.
    """

    producer: int
    number: int

    @property
    def next(self) -> "TransactionId":
        """The producer's next one."""
        return self._replace(number=self.number + 1)

    @property
    def successor(self) -> "TransactionId":
        """The first one of the next producer."""
        return TransactionId(self.producer + 1, 0)


class InvisibleRecord(NamedTuple, Generic[R]):
    """A record that no ``read_committed`` reader gets.

    Attributes:
        transaction: None: that of the record before it.
    """

    transaction: TransactionId | None
    record: R


def committed_but_invisible(tail: Iterable[InvisibleRecord[R]], last: TransactionId) -> list[R]:
    """Records that were committed all the same, in order.

    What earlier producers than that of `last` had left was seen to before it wrote anything.

    Args:
        tail: of a partition, behind the last record that readers get.
        last: the transaction that was committed last.
    """
    runs: dict[TransactionId, list[R]] = {}
    run: list[R] = []
    for transaction, record in tail:
        if transaction is not None:
            # The same id again: the attempt before was aborted.
            runs.pop(transaction, None)
            run = runs[transaction] = []
        run.append(record)
    committed = [run for id_, run in runs.items() if (last.producer, 0) <= id_ <= last]
    return [record for run in committed for record in run]


def last_committed_cursor(
    cursors: Sequence[InvisibleRecord[R]], seen: Collection[TransactionId]
) -> tuple[TransactionId, R] | None:
    """Of cursors that no reader gets, the last one whose transaction was committed; None: none was.

    One of which no reader has seen anything may as well count as aborted: its rows are read again.

    Args:
        seen: transactions whose records readers get.
    """
    for transaction, record in reversed(cursors):
        if transaction is not None and transaction in seen:
            return transaction, record
    return None
