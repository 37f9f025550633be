"""The risks of a set-up that a database shows before the first event."""

from collections.abc import Sequence
from typing import NamedTuple, Protocol, runtime_checkable

from bridge.config.journal_keys import RiskName

__all__ = ["Risk", "SeesRisks"]


class Risk(NamedTuple):
    """A way in which a set-up can lose, repeat or reorder events, or harm the database.

    Attributes:
        name: accepts it, under ``accept_risks``.
        what: the evidence and the consequence. It quotes no value of a row.
        remedy: removes it.
    """

    name: RiskName
    what: str
    remedy: str


@runtime_checkable
class SeesRisks(Protocol):
    """An `Installer` whose ordering is safe only on some servers or tables."""

    def risks(self) -> Sequence[Risk]:
        """Return the present risks. It only reads, and needs no installation."""

    def is_in_use(self) -> bool:
        """Return whether `bridge init` or a relay has set up this journal, damaged or not."""
