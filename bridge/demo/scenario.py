"""The demo's workload: deposits on accounts."""

import json
import random
from typing import NamedTuple

from bridge.core.model.rows import RowKey

__all__ = ["ACCOUNTS", "TAG", "WRITERS", "Deposit", "account", "work_time_s"]

TAG = "accounts"

WRITERS = 8
"""Writer threads, each with its own connection and accounts."""

ACCOUNTS = 40

_SLOW_ONE_IN = 25
_QUICK_S = (0.002, 0.010)
_SLOW_S = (0.150, 0.300)


class Deposit(NamedTuple):
    """A stored event. The application assigns `timestamp_ms`."""

    timestamp_ms: int
    persistence_id: str
    sequence_nr: int
    payload: str

    @property
    def key(self) -> RowKey:
        """The persistence id and sequence number."""
        return RowKey(self.persistence_id, self.sequence_nr)

    @property
    def amount(self) -> int:
        """The amount deposited."""
        return int(json.loads(self.payload)["amount"])


def account(number: int) -> str:
    """Return the persistence id of an account."""
    return f"account-{number:02}"


def work_time_s(event: int) -> float:
    """Return how long the application works on the n-th event; one in 25 takes much longer."""
    return random.uniform(*(_SLOW_S if event % _SLOW_ONE_IN == 0 else _QUICK_S))
