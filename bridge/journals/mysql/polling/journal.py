"""The reader for MySQL and MariaDB: first the backfill, if there is one, then rows by id."""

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
    writes_checkpoint: bool = True,
) -> JournalReader:
    """Return the reader, not yet connected; see `MysqlDatabase` and `GapsJournal`."""
    database = MysqlDatabase(
        relay, url, table, limits, shard=shard, writes_checkpoint=writes_checkpoint
    )
    if table.install is None:
        return GapsJournal(database, limits, start)
    return _OutboxJournal(database, limits, start)


class _OutboxJournal:
    """A `JournalReader` that adds the backfill and a duplicate filter to a `GapsJournal`."""

    def __init__(self, database: MysqlDatabase, limits: PageLimits, start: str) -> None:
        self._database = database
        self._limits = limits
        self._from_beginning = start == "beginning"
        self._journal = GapsJournal(database, limits, start)
        self._duplicates: DuplicateFilter | None = None

    def attach(self, cursor: Cursor | None) -> Attached:
        attached = self._journal.attach(cursor)
        self._duplicates = self._database.duplicate_filter()
        if cursor is None and self._from_beginning:
            return replace(attached, position=self._database.backfill_beginning())
        return attached

    def read(self, position: Position, *, settle: bool) -> Page:
        if not isinstance(position, BackfillPosition):
            page = self._journal.read(position, settle=settle)
            rows = self._duplicates.without(page.rows) if self._duplicates else page.rows
            return replace(page, rows=rows)
        rows, more = self._database.read_backfill(position, self._limits)
        log = self._database.make_durable() if rows else None
        end: Position = position.after_row(rows[-1].place) if more else GapsPosition(0)
        return Page(rows, position, end, drained=False, log=log)

    def read_entity(
        self, persistence_id: str, first: int, last: int
    ) -> tuple[Sequence[JournalRow], bool]:
        return self._journal.read_entity(persistence_id, first, last)

    def renew_witness(self, committed: JournalIdentity) -> JournalIdentity:
        return self._journal.renew_witness(committed)

    def interrupt(self) -> None:
        self._journal.interrupt()

    def close(self) -> None:
        self._journal.close()
