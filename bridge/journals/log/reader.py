"""The reader of an outbox table from the log, for every database.

It returns the backfill that `bridge init` has listed, and then the log's events, numbered in commit
order. The log may hold an event's only copy, so a parked event keeps its original row in Kafka
(decisions 119 and 139). A database supplies an `OutboxLog`.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Protocol

from bridge.core.model.cursor import Cursor, JournalIdentity
from bridge.core.model.numbering import counted
from bridge.core.model.positions import BackfillPosition, Position
from bridge.core.model.restore_digests import is_witnessed, sign_in_log
from bridge.core.model.rows import JournalRow, Original, Page
from bridge.core.relay.effects import Attached
from bridge.journals.log.numbering import (
    Numbering,
    other_start,
    require_listed_columns,
    warn_of_older_rows,
    with_missing,
)
from bridge.journals.ports.backend import ReaderOptions
from bridge.journals.ports.journal import LivePage
from bridge.journals.shared.factories import SqlTarget
from bridge.journals.shared.restores.witness import mismatch
from bridge.layouts import Layout

__all__ = ["LastEventsCheck", "Originals", "OutboxLog", "OutboxReader"]

LastEventsCheck = Callable[[Sequence[JournalRow]], None]
"""Gets the log's last events before a position, oldest first; raises if they are the wrong ones."""


class Originals(Protocol):
    """The queries for the original rows of parked events; any thread may use it."""

    def of_backfill(self, events: Sequence[JournalRow]) -> Mapping[int, Original]:
        """See `LivePage.originals`."""

    def remap(self, copies: Sequence[JournalRow]) -> Sequence[JournalRow]:
        """See `Attached.remap`."""


class OutboxLog(Protocol):
    """A table's stream and statements. Methods that a `JournalReader` has too are the same here."""

    display_name: str

    def open(self, cursor: Cursor | None) -> JournalIdentity:
        """Connect, and check the database and its witness."""

    def numbering(self) -> Numbering:
        """Return the numbers that `bridge init` has recorded."""

    def resumption(self) -> Position | None:
        """Return where a new cursor has to start, if the log after the backfill is released."""

    def seek(self, position: Position, check: LastEventsCheck | None) -> None:
        """Check that everything after a position can be read. A backfill has no use for `check`."""

    def read(self, position: Position, *, settle: bool) -> Page:
        """Return numbered events; a page of the log has their originals, but not yet the count."""

    def count_listed(self, after: int, last: int) -> int:
        """Count the rows of the backfill with a number above `after`, up to `last`."""

    def originals(self) -> Originals:
        """Return an object that stays usable after `close`."""

    def renew_witness(self, committed: JournalIdentity) -> JournalIdentity: ...

    def interrupt(self) -> None: ...

    def close(self) -> None: ...


class _Described(Protocol):
    @property
    def layout(self) -> Layout: ...


class OutboxReader:
    """A `JournalReader` whose events get their sequence numbers from their order in the log."""

    def __init__[Table: _Described](
        self,
        new_log: Callable[[SqlTarget[Table], ReaderOptions], OutboxLog],
        target: SqlTarget[Table],
        options: ReaderOptions,
    ) -> None:
        self._log = new_log(target, options)
        self._relay = target.relay
        self._start = target.start
        self._layout = target.table.layout
        self._is_relay = options.writes_checkpoint

    def attach(self, cursor: Cursor | None) -> Attached:
        log = self._log
        identity = log.open(cursor)
        position = self._first_position() if cursor is None else cursor.position
        if self._is_relay and isinstance(position, BackfillPosition):
            require_listed_columns(log.display_name, log.numbering().listed_by, self._layout)
        if cursor is None or is_witnessed(cursor):
            log.seek(position, None)
        else:
            log.seek(position, partial(self._require_last_events, cursor))
        # Each number is new, so the dedupe window needs no recent keys.
        return Attached(identity, position, (), log.originals().remap)

    def read(self, position: Position, *, settle: bool) -> Page:
        page = self._log.read(position, settle=settle)
        if not isinstance(position, BackfillPosition):
            return counted(page)
        if self._is_relay:
            page = with_missing(page, self._log.count_listed)
        return LivePage(**vars(page), originals=self._log.originals().of_backfill)

    def read_entity(self, *_: object, **__: object) -> tuple[Sequence[JournalRow], bool]:
        """Return nothing: no row can be found by its number."""
        self._log.numbering()  # raises unless it is attached, as the port requires
        return [], False

    def renew_witness(self, committed: JournalIdentity) -> JournalIdentity:
        return self._log.renew_witness(committed)

    def interrupt(self) -> None:
        self._log.interrupt()

    def close(self) -> None:
        self._log.close()

    def _first_position(self) -> Position:
        """Start with the backfill, whose rows `bridge init` has chosen by the configured start."""
        name, installed = self._log.display_name, self._log.numbering().start
        resumption = self._log.resumption()
        # A log that resumes later has no backfill, so it suits `start: now` in any case.
        if installed != self._start and (resumption is None or self._start != "now"):
            raise other_start(name, self._start, installed)
        if resumption is None:
            return BackfillPosition(by_entity=False)
        if self._is_relay:
            warn_of_older_rows(name)
        return resumption

    def _require_last_events(self, cursor: Cursor, logged: Sequence[JournalRow]) -> None:
        """Detect a restore since the witness, or a server that logs in another order."""
        if sign := sign_in_log(cursor, logged):
            raise mismatch(self._relay, sign)
