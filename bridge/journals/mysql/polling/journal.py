"""A MySQL or MariaDB journal: first its history, if there is one, then by its ids."""

from collections.abc import Sequence
from dataclasses import replace

from bridge.core.model.cursor import Cursor, JournalIdentity
from bridge.core.model.positions import BackfillPosition, GapsPosition, Position
from bridge.core.model.rows import JournalRow, Page
from bridge.core.relay.effects import Attached
from bridge.journals.gaps.journal import GapsJournal
from bridge.journals.mysql.db.table import MysqlTable
from bridge.journals.mysql.polling.gaps import MysqlDatabase
from bridge.journals.ports.journal import JournalReader, PageLimits
from bridge.journals.shared.duplicate_filter import DuplicateFilter

__all__ = ["open_mysql"]


def open_mysql(
    *,
    relay: tuple[str, str],
    url: str,
    table: MysqlTable,
    limits: PageLimits,
    start: str = "beginning",
    shard: int = 0,
    claims: bool = True,
) -> JournalReader:
    """The adapter of a journal, not yet connected.

    Args:
        relay: (app, journal) of the configuration.
        url: address of the primary, with its database.
        table: what to read.
        limits: bounds of a page.
        start: ``beginning`` or ``now``: where to begin without a cursor.
        shard: whose witness is kept.
        claims: see `bridge.journals.registry.open_journal`.
    """
    database = MysqlDatabase(relay, url, table, limits, shard=shard, claims=claims)
    if table.install is None:
        return GapsJournal(database, limits, start)
    return _OutboxJournal(database, limits, start)


class _OutboxJournal:
    """See :class:`bridge.journals.ports.journal.JournalReader`; for a journal with an outbox,
    installed later.

    Args:
        database: where the rows are; `journal` reads it, too.
        limits: bounds of a page.
    """

    def __init__(self, database: MysqlDatabase, limits: PageLimits, start: str) -> None:
        self._database = database
        self._limits = limits
        self._from_beginning = start == "beginning"
        self._journal = GapsJournal(database, limits, start)
        self._repetitions: DuplicateFilter | None = None

    def attach(self, cursor: Cursor | None) -> Attached:
        """See the protocol."""
        attached = self._journal.attach(cursor)
        self._repetitions = self._database.repetitions()
        if cursor is None and self._from_beginning:
            return replace(attached, position=self._database.history_beginning())
        return attached

    def read(self, position: Position, *, settle: bool) -> Page:
        """See the protocol."""
        if not isinstance(position, BackfillPosition):
            page = self._journal.read(position, settle=settle)
            rows = self._repetitions.without(page.rows) if self._repetitions else page.rows
            return replace(page, rows=rows)
        rows, more = self._database.read_history(position, self._limits)
        if rows:
            self._database.make_durable()
        end: Position = position.behind(rows[-1].place) if more else GapsPosition(0)
        return Page(rows, position, end, drained=False)

    def read_entity(
        self, persistence_id: str, first: int, last: int
    ) -> tuple[Sequence[JournalRow], bool]:
        """See the protocol."""
        return self._journal.read_entity(persistence_id, first, last)

    def renew_witness(self, committed: JournalIdentity) -> JournalIdentity:
        """See the protocol."""
        return self._journal.renew_witness(committed)

    def interrupt(self) -> None:
        """See the protocol."""
        self._journal.interrupt()

    def close(self) -> None:
        """See the protocol."""
        self._journal.close()
