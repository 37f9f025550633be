"""Transaction recovery: determine which transactions were committed when markers are missing.

Kafka can end a transaction without writing its marker to every partition. The records there stay
open, and the same producer's next marker decides them too. So a relay first finds those that it had
committed, then aborts all of them, and publishes the committed ones again.

Each transaction writes its id to every partition that it touches, including the cursor's. All
transactions of a producer except the last are committed, because a producer is dropped after its
first failure.
"""

from collections.abc import Iterable
from typing import NamedTuple

__all__ = ["InvisibleRecord", "TransactionId", "committed_but_invisible"]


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
    def next(self) -> TransactionId:
        """The same producer's next transaction."""
        return self._replace(number=self.number + 1)

    @property
    def successor(self) -> TransactionId:
        """The next producer's first transaction."""
        return TransactionId(self.producer + 1, 0)

    def implies(self, other: TransactionId) -> bool:
        """Return whether `other` is this transaction or an earlier one of the same producer."""
        return self.producer == other.producer and other <= self


class InvisibleRecord[R](NamedTuple):
    """A record that ``read_committed`` consumers do not receive.

    Attributes:
        transaction: None means the transaction of the preceding record.
    """

    transaction: TransactionId | None
    record: R


def committed_but_invisible[R](tail: Iterable[InvisibleRecord[R]], last: TransactionId) -> list[R]:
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
    committed = [run for id_, run in runs.items() if last.implies(id_)]
    return [record for run in committed for record in run]
