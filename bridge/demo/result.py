"""The progress and the result of a demo run."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from bridge.demo.counts import Balance, DeliveryCounts, count_wrong_accounts
from bridge.demo.timestamp_reader import MissedEvent

__all__ = ["DemoProgress", "DemoResult", "ReaderResult"]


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
        return (
            self.bridge.counts.clean
            and self.verified
            and not self.count_wrong_accounts(self.bridge)
        )

    def count_wrong_accounts(self, side: ReaderResult) -> int:
        """Count the accounts with a wrong balance in a reader's read model."""
        return count_wrong_accounts(side.balances, self.truth)

    def as_dict(self) -> dict[str, Any]:
        """Return the result as JSON."""
        return {
            "appended": self.appended,
            "seconds": round(self.seconds, 3),
            "usual_way": _counts(self.usual.counts),
            "bridge": {**_counts(self.bridge.counts), "verified": self.verified},
            "read_model": {
                "journal": _sums(self.truth),
                "usual_way": {
                    **_sums(self.usual.balances),
                    "differing": self.count_wrong_accounts(self.usual),
                },
                "bridge": {
                    **_sums(self.bridge.balances),
                    "differing": self.count_wrong_accounts(self.bridge),
                },
            },
            "clean": self.clean,
        }


def _counts(counts: DeliveryCounts) -> dict[str, int]:
    return {
        "delivered": counts.delivered,
        "lost": counts.lost,
        "duplicated": counts.duplicated,
        "inverted": counts.inverted,
        "unexpected": counts.unexpected,
    }


def _sums(balances: Mapping[str, Balance]) -> dict[str, int]:
    return {
        "accounts": len(balances),
        "deposits": sum(balance.deposits for balance in balances.values()),
        "total": sum(balance.total for balance in balances.values()),
    }
