"""The ports to `bridge_state`, the table in which relays keep their witnesses.

`Conn` is the backend's connection type. The caller owns the connection and passes it to each call.
"""

import json
from collections.abc import Callable, Mapping
from dataclasses import asdict, dataclass
from typing import Protocol, Self, runtime_checkable

from bridge.core.model.cursor import JournalIdentity

__all__ = ["JsonStateValue", "KnowsUse", "ReplicatedTable", "StateChange", "StateTable"]


StateChange = Callable[[Mapping[str, str]], Mapping[str, str]]
"""Computes the keys to write from the keys that are stored."""


class StateTable[Conn](Protocol):
    """The rows of one relay, as `bridge.journals.shared.restores.witness` needs them."""

    @property
    def relay(self) -> tuple[str, str]:
        """(app, journal)."""

    def identity(self, conn: Conn, expected: JournalIdentity | None, /) -> JournalIdentity:
        """Return the database's system identifier and timeline, without a witness.

        Raises:
            BridgeError: the backend has its own reason to reject the database, or `expected`.
        """

    def read(self, conn: Conn, /) -> Mapping[str, str]:
        """Return the relay's keys; at least those that start with ``witness``."""

    def update(self, conn: Conn, change: StateChange, /) -> None:
        """Read the keys and durably write the result of `change`, which may be called again.

        The update is atomic where the store allows that. Otherwise keys are written in order.
        """


@runtime_checkable
class ReplicatedTable[Conn](Protocol):
    """A `StateTable` whose database can prove that a new primary continues the former one's log."""

    def log_position(self, conn: Conn, /) -> str | None:
        """Return the end of the durable log, as `JournalIdentity.log`; None if there is none."""

    def missing_log(self, conn: Conn, timeline: int, log: str, /) -> str | None:
        """Return why the server may lack part of `timeline` up to `log`; None if it has it all."""


@runtime_checkable
class KnowsUse[Conn](Protocol):
    """A `StateTable` that can distinguish a new installation from one that has lost witnesses."""

    def is_unused(self, conn: Conn, /) -> bool:
        """Return whether nothing shows that this relay has run since bridge was installed."""


@dataclass(frozen=True, slots=True)
class JsonStateValue:
    """A value in `bridge_state` that is a JSON object with the subclass's fields."""

    @classmethod
    def parse(cls, text: str | None) -> Self:
        """Decode a stored record; without one, every field has its default."""
        return cls(**json.loads(text or "{}"))

    @property
    def text(self) -> str:
        return json.dumps(asdict(self))
