"""The fixture interface that a backend implements for the journal suite, and a test reader."""

from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from copy import copy
from dataclasses import replace
from typing import ClassVar, Protocol

from bridge.core.model.cursor import Cursor, JournalIdentity
from bridge.core.model.positions import Position
from bridge.core.model.published_head import PublishedHead
from bridge.core.model.rows import JournalRow, Page
from bridge.journals.ports.journal import JournalReader, PageLimits
from bridge.records.cursor_codec import decode_cursor, encode_cursor

__all__ = ["APP", "NAME", "WIDE", "JournalSubject", "Key", "Reading", "Writing", "keys"]

APP, NAME = "contract", "orders"
WIDE = PageLimits(max_rows=1000, max_bytes=8_388_608)

Key = tuple[str, int]


class Writing(Protocol):
    """A writer's open transaction."""

    def append(
        self,
        pid: str,
        nr: int,
        *,
        payload: bytes | None = b"{}",
        tags: Sequence[str] = ("a",),
        timestamp_ms: int = 1_000,
    ) -> None:
        """Insert an event."""

    def savepoint(self) -> None:
        """Set the savepoint."""

    def rollback_to_savepoint(self) -> None:
        """Undo the inserts since the savepoint."""

    def commit(self) -> None:
        """Commit the transaction."""

    def rollback(self) -> None:
        """Roll the transaction back."""


class _Closable(Protocol):
    def close(self) -> None: ...


class JournalSubject(ABC):
    """A backend with an empty journal.

    Attributes:
        concurrent: several writing transactions can be open at a time.
        comma_tags: a tag may hold a comma.
        tag_order: tags keep the order in which they were written.
        null_payload: an event may have no payload.
        nul_text: ids and tags may hold U+0000.
        large_bytes: size of a large payload.
        farthest_ms: how far from 1970 the time of an event can be.
        starts_now: events from before the first start can be left out; else the configuration
            refuses it.
    """

    concurrent: ClassVar[bool] = True
    comma_tags: ClassVar[bool] = True
    tag_order: ClassVar[bool] = True
    null_payload: ClassVar[bool] = True
    large_bytes: ClassVar[int] = 1_048_576
    farthest_ms: ClassVar[int] = 2**62
    nul_text: ClassVar[bool] = True
    starts_now: ClassVar[bool] = True

    def __init__(self) -> None:
        self._adapters: list[_Closable] = []

    def journal(self, limits: PageLimits = WIDE, start: str = "beginning") -> JournalReader:
        """Return a new adapter, not attached."""
        return self.close_later(self.make_journal(limits, start))

    def close_later[T: _Closable](self, adapter: T) -> T:
        """Register the adapter for `close`, and return it."""
        self._adapters.append(adapter)
        return adapter

    def close(self) -> None:
        """Close all adapters that were created."""
        for adapter in self._adapters:
            adapter.close()

    @abstractmethod
    def make_journal(self, limits: PageLimits, start: str) -> JournalReader:
        """Create an adapter."""

    @abstractmethod
    def begin(self) -> Writing:
        """Begin a transaction."""

    @abstractmethod
    def save_copy(self) -> None:
        """Take a backup."""

    @abstractmethod
    def restore_copy(self) -> None:
        """Restore the backup."""

    def published(self, rows: Sequence[JournalRow]) -> None:  # noqa: B027 - most keep nothing
        """Record the state, other than the cursor, that a relay commits with these rows."""

    def moved(self, heads: Mapping[str, PublishedHead]) -> None:  # noqa: B027 - as above
        """Record the heads that a relay commits before a page's rows."""

    def commit(self, *events: Key, timestamp_ms: int = 1_000) -> None:
        """Append events in a transaction of their own."""
        writing = self.begin()
        for pid, nr in events:
            writing.append(pid, nr, timestamp_ms=timestamp_ms)
        writing.commit()


class Reading:
    """A reader that keeps its position as a relay does: as the bytes of a cursor."""

    def __init__(
        self, subject: JournalSubject, limits: PageLimits = WIDE, start: str = "beginning"
    ) -> None:
        self._subject = subject
        self._limits = limits
        self._start = start
        self.journal = subject.journal(limits, start)
        attached = self.journal.attach(None)
        self.recent = list(attached.recent)
        self._saved = encode_cursor(
            Cursor(
                app=APP,
                journal=NAME,
                shard=0,
                shards=1,
                owner="me",
                identity=attached.identity,
                origin=attached.position,
                position=attached.position,
                topics=(),
                rows=0,
                committed_at_ms=0,
            )
        )

    @property
    def cursor(self) -> Cursor:
        """Return the cursor as it would be read back."""
        return decode_cursor(self._saved)

    def keep(self, position: Position) -> None:
        """Persist a position."""
        self._saved = encode_cursor(self.cursor.moved(position, 0, 0))

    def renew_witness(self) -> None:
        """Renew the witness, as the relay does periodically."""
        self.switch_identity(self.journal.renew_witness(self.cursor.identity))

    def switch_identity(self, identity: JournalIdentity) -> None:
        """Persist another identity of the journal."""
        self._saved = encode_cursor(replace(self.cursor, identity=identity))

    def twin(self) -> Reading:
        """Return another reader with the same cursor; restart it before use."""
        other = copy(self)
        other.journal = self._subject.journal(self._limits, self._start)
        return other

    def restart(self) -> None:
        """Simulate a new process, with a new adapter and only the persisted state."""
        self.journal.close()
        self.journal = self._subject.journal(self._limits, self._start)
        self.recent = list(self.journal.attach(self.cursor).recent)

    def page(self, *, settle: bool = False) -> Page:
        """Read one page and persist the position after it."""
        page = self.journal.read(self.cursor.position, settle=settle)
        if page.heads:
            self._subject.moved(page.heads)
        self._subject.published(page.rows)
        self.keep(page.end)
        if page.rows or settle:
            self.switch_identity(replace(self.cursor.identity, log=page.log))
        return page

    def poll(self) -> list[JournalRow]:
        """Read until there is nothing more."""
        rows: list[JournalRow] = []
        for _ in range(1_000):
            page = self.page()
            rows += page.rows
            if page.drained:
                return rows
        raise AssertionError("it was never drained")


def keys(rows: Sequence[JournalRow]) -> list[Key]:
    """Return the persistence id and sequence number of each row."""
    return [(row.persistence_id, row.sequence_nr) for row in rows]
