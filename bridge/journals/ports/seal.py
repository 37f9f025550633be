"""The port that carries a journal's cursors to a new replication slot, as after `pg_upgrade`.

Messages, and rows that are deleted again, leave no trace while there is no slot. So the journal is
sealed first: it refuses new events until the cursors are on the new slot.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Protocol, runtime_checkable

from bridge.core.model.cursor import Cursor
from bridge.core.model.positions import Position
from bridge.errors import OperatorError

__all__ = ["Seal", "Sealable", "SealedError"]


class SealedError(OperatorError):
    """The journal has no log to read, because it is sealed.

    A shard cannot start then. But the manual lets paused relays run on during the upgrade, so
    their background work must not warn of it.
    """


class Seal(Protocol):
    """Each method opens its own connection, can be repeated, and raises `BridgeError`."""

    def apply(
        self,
        cursors: Sequence[Cursor],
        end_of: Callable[[Cursor], Position],
        accepted: Collection[str] = (),
    ) -> None:
        """Make the journal refuse new events, and drop its slot.

        Args:
            end_of: reads from a cursor to the journal's end. It raises `OperatorError` if it finds
                an event of that shard, and the journal is then left unsealed.
            accepted: the roles that may stay able to write. Any other raises `OperatorError`.
        """

    def new_positions(self, cursors: Sequence[Cursor]) -> Mapping[int, Position] | None:
        """Return by shard where the sealed cursors go on in the new slot; None without a seal.

        Raises:
            OperatorError: there is no new slot, or events may have been written since the seal.
        """

    def accepted(self) -> Sequence[str]:
        """Return the roles that have been able to write since the seal, without a trace."""

    def lift(self) -> bool:
        """Let the journal accept events again; return whether it was sealed."""


@runtime_checkable
class Sealable(Protocol):
    """An `Outbox` that is a replication slot."""

    def seal(self) -> Seal: ...
