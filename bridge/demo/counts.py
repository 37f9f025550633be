"""Compare the delivered events with the journal. No I/O."""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from bridge.core.model.rows import RowKey
from bridge.demo.scenario import Deposit

__all__ = ["Balance", "DeliveryCounts", "count_deliveries", "count_wrong_accounts", "fold"]


class Balance(NamedTuple):
    """The state of an account in a read model."""

    deposits: int
    total: int


@dataclass(frozen=True, slots=True)
class DeliveryCounts:
    """The delivery statistics of one reader.

    Attributes:
        delivered: distinct events of the journal that arrived.
        lost: events that never arrived.
        duplicated: arrivals after the first of each event.
        inverted: events that first arrived after a higher sequence number of their entity.
        unexpected: events that arrived but are not in the journal.
    """

    delivered: int
    lost: int
    duplicated: int
    inverted: int
    unexpected: int

    @property
    def clean(self) -> bool:
        """Whether every event arrived once and in order."""
        return not (self.lost or self.duplicated or self.inverted or self.unexpected)


def count_deliveries(journal: Collection[RowKey], arrivals: Sequence[RowKey]) -> DeliveryCounts:
    """Compare arrivals, in their order, with the journal."""
    known, seen = set(journal), set[RowKey]()
    heads: dict[str, int] = {}
    inverted = 0
    for key in arrivals:
        if key in seen:
            continue
        seen.add(key)
        head = heads.get(key.persistence_id, 0)
        inverted += key.sequence_nr < head
        heads[key.persistence_id] = max(head, key.sequence_nr)
    return DeliveryCounts(
        delivered=len(known & seen),
        lost=len(known - seen),
        duplicated=len(arrivals) - len(seen),
        inverted=inverted,
        unexpected=len(seen - known),
    )


def fold(deposits: Iterable[Deposit]) -> dict[str, Balance]:
    """Return the correct balances after these events."""
    balances: dict[str, Balance] = defaultdict(lambda: Balance(0, 0))
    for deposit in deposits:
        before = balances[deposit.persistence_id]
        after = Balance(before.deposits + 1, before.total + deposit.amount)
        balances[deposit.persistence_id] = after
    return dict(balances)


def count_wrong_accounts(model: Mapping[str, Balance], truth: Mapping[str, Balance]) -> int:
    """Count the accounts whose balance in `model` differs from `truth`."""
    return sum(model.get(name) != truth.get(name) for name in model.keys() | truth.keys())
