"""A journal reader that fetches the next page of a backlog while its caller encodes the last."""

from collections.abc import Sequence
from functools import partial
from typing import NamedTuple

from bridge.core.model.cursor import Cursor, JournalIdentity
from bridge.core.model.positions import Position
from bridge.core.model.rows import JournalRow, Page
from bridge.core.relay.effects import Attached
from bridge.journals.ports.journal import JournalReader
from bridge.relay.shard.reader_thread import ReaderThread
from bridge.relay.shard.runtime import Inbox, Runtime

__all__ = ["PrefetchingJournal"]

_WAIT_MS = 60_000.0
"""The time-out of one wait for a page; the wait is simply repeated."""


class _Fetched(NamedTuple):
    position: Position
    outcome: Page | BaseException


class PrefetchingJournal:
    """Wraps a journal reader, which still gets one call at a time.

    Waiting for the database takes about as long as encoding a page, so the two should overlap.

    Attributes:
        has_backlog: rows follow the last page, or none has been read yet.
    """

    def __init__(self, journal: JournalReader, runtime: Runtime) -> None:
        self.has_backlog = True
        self._journal = journal
        self._runtime = runtime
        self._thread: ReaderThread[Position, Page] | None = None
        self._inbox: Inbox[_Fetched] = runtime.inbox()
        self._fetching = False
        self._fetched: _Fetched | None = None

    def attach(self, cursor: Cursor | None) -> Attached:
        self._wait()
        self._fetched = None
        return self._journal.attach(cursor)

    def read(self, position: Position, *, settle: bool) -> Page:
        self._wait()
        fetched, self._fetched = self._fetched, None
        if fetched is None or fetched.position != position:
            page = self._journal.read(position, settle=settle)
        elif isinstance(fetched.outcome, BaseException):
            raise fetched.outcome
        else:
            page = fetched.outcome
        self.has_backlog = bool(page.rows or page.skipped) and not page.drained
        if self.has_backlog:
            self._prefetch(page.end)
        return page

    def read_entity(
        self, persistence_id: str, first: int, last: int
    ) -> tuple[Sequence[JournalRow], bool]:
        self._wait()  # `read` raises a failure: from here, it would be blamed on this entity
        return self._journal.read_entity(persistence_id, first, last)

    def renew_witness(self, committed: JournalIdentity) -> JournalIdentity:
        self._wait()
        if self._fetched is not None and isinstance(self._fetched.outcome, BaseException):
            raise self._fetched.outcome  # it may have found that this is another database
        return self._journal.renew_witness(committed)

    def interrupt(self) -> None:
        self._journal.interrupt()

    def close(self) -> None:
        self.has_backlog = False
        thread, self._thread = self._thread, None
        if thread is None or thread.end():
            self._inbox, self._fetching, self._fetched = self._runtime.inbox(), False, None
            self._journal.close()

    def _prefetch(self, position: Position) -> None:
        if self._thread is None:
            inbox = self._inbox
            self._thread = ReaderThread(
                self._runtime,
                partial(self._journal.read, settle=True),  # the next call may ask for that
                lambda at, outcome: inbox.put(_Fetched(at, outcome)),
                self._journal.interrupt,
            )
        self._fetching = True
        self._thread.submit(position)

    def _wait(self) -> None:
        while self._fetching:
            self._fetched = self._inbox.get(_WAIT_MS)
            self._fetching = self._fetched is None
