"""Shared code for the databases without arrays, which store tags as a string."""

import json
import time
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from typing import Any

from tests.hostile.events import Event, EventId

__all__ = ["TextTagsTarget"]


@dataclass(frozen=True)
class TextTagsTarget(ABC):
    """One layout and how an application writes to it; see `tests.hostile.targets.Target`."""

    name: str
    journal: Mapping[str, Any]
    table: str
    foreign_tables: Sequence[str]
    insert: str

    @staticmethod
    def address(url: str) -> str:
        return url

    @abstractmethod
    def connect(self, url: str) -> Any:
        """A session in autocommit: `execute` gives rows, `insert` takes many."""

    def append(self, connection: Any, events: Sequence[Event]) -> None:
        """Insert events in the open transaction, all with one time, taken before the commit."""
        now = time.time_ns() // 1_000_000
        connection.insert(self.insert, [_parameters(event, now) for event in events])

    def head(self, connection: Any, persistence_id: str) -> EventId | None:
        """The last event of an entity that this connection can see."""
        statement = f"SELECT MAX(sequence_nr) FROM {self.table} WHERE persistence_id = %s"
        ((number,),) = connection.execute(statement, (persistence_id,))
        return EventId(persistence_id, number) if number else None

    def stored(self, url: str) -> dict[EventId, tuple[tuple[str, ...], bytes]]:
        """Everything that is in the journal: event to tags and payload."""
        statement = f"SELECT persistence_id, sequence_nr, tags, payload FROM {self.table}"
        with closing(self.connect(url)) as connection:
            return {
                EventId(pid, number): (_tags(tags), _payload(payload))
                for pid, number, tags, payload in connection.execute(statement)
            }


def _parameters(event: Event, timestamp_ms: int) -> dict[str, Any]:
    return {
        "pid": event.id.persistence_id,
        "seq": event.id.sequence_nr,
        "payload": event.payload,
        "text": event.payload.decode(),
        "tags": json.dumps(event.tags),
        "joined": ",".join(event.tags) or None,
        "timestamp": timestamp_ms,
    }


def _tags(stored: str) -> tuple[str, ...]:
    return tuple(json.loads(stored) if stored.startswith("[") else stored.split(","))


def _payload(stored: bytes | str) -> bytes:
    return stored.encode() if isinstance(stored, str) else stored
