"""The record in `bridge_state` that a sealed journal's cursors have read everything."""

from collections.abc import Sequence
from dataclasses import dataclass

from bridge.journals.ports.state import JsonStateValue
from bridge.journals.postgres.wal.slot import SEALED_KEY, WalDatabase

__all__ = ["SealRecord", "seal_record"]


@dataclass(frozen=True, slots=True)
class SealRecord(JsonStateValue):
    """The field names are a stored format.

    Attributes:
        began: identifies the slot that the cursors have read to its end.
        last_numbers: the number of the last event, by each cursor's fingerprint.
        accepted: the roles that a `Lockout` may admit.
    """

    began: int
    last_numbers: dict[str, int]
    accepted: Sequence[str] = ()


def seal_record(database: WalDatabase) -> SealRecord | None:
    """Return None unless the journal is sealed."""
    text = database.read_state(SEALED_KEY)
    return SealRecord.parse(text) if text else None
