"""The progress and the result of a demo run."""

from collections.abc import Mapping
from dataclasses import asdict, dataclass
from typing import Any

from bridge.demo.counts import Balance, DeliveryCounts, count_wrong_accounts
from bridge.demo.timestamp_reader import MissedEvent

__all__ = ["DemoProgress", "DemoResult", "ReaderResult", "sums"]


@dataclass(frozen=True, slots=True)
class DemoProgress:
    """The counters of a running demo.

    Attributes:
        seconds: since the start.
        appended: committed events.
        usual: events that the timestamp reader has delivered.
        skipped: events that it will never deliver.
        applied: events that bridge's projection has applied.
    """

    seconds: float
    appended: int
    usual: int
    skipped: int
    applied: int


@dataclass(frozen=True, slots=True)
class ReaderResult:
    """The delivery counts and the read model of one of the two readers."""

    counts: DeliveryCounts
    balances: Mapping[str, Balance]


@dataclass(frozen=True, slots=True)
class DemoResult:
    """The results of both readers, compared with the journal.

    Attributes:
        appended: events in the journal.
        seconds: how long the writers took.
        truth: the correct balances, computed from the journal.
        verified: whether `verify` found no difference.
        example: an event that the timestamp reader has lost, if any.
    """

    appended: int
    seconds: float
    truth: Mapping[str, Balance]
    usual: ReaderResult
    bridge: ReaderResult
    verified: bool
    example: MissedEvent | None

    @property
    def clean(self) -> bool:
        """Whether bridge delivered every event once and in order, and its read model is correct."""
        wrong = count_wrong_accounts(self.bridge.balances, self.truth)
        return self.bridge.counts.clean and self.verified and not wrong

    def read_model_of(self, side: ReaderResult) -> dict[str, int]:
        """Return the `sums` of a reader's read model, and how many of its balances are wrong."""
        return {**sums(side.balances), "differing": count_wrong_accounts(side.balances, self.truth)}

    def as_dict(self) -> dict[str, Any]:
        """Return the result as JSON."""
        return {
            "appended": self.appended,
            "seconds": round(self.seconds, 3),
            "usual_way": asdict(self.usual.counts),
            "bridge": {**asdict(self.bridge.counts), "verified": self.verified},
            "read_model": {
                "journal": sums(self.truth),
                "usual_way": self.read_model_of(self.usual),
                "bridge": self.read_model_of(self.bridge),
            },
            "clean": self.clean,
        }


def sums(balances: Mapping[str, Balance]) -> dict[str, int]:
    """Return the totals of a read model."""
    return {
        "accounts": len(balances),
        "deposits": sum(balance.deposits for balance in balances.values()),
        "total": sum(balance.total for balance in balances.values()),
    }
