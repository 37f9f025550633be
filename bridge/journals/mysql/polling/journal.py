"""The reader for MySQL and MariaDB: first the backfill, if there is one, then rows by id."""

from dataclasses import replace

from bridge.core.model.cursor import Cursor
from bridge.core.model.positions import BackfillPosition, Position
from bridge.core.model.rows import Page
from bridge.core.relay.effects import Attached
from bridge.journals.gaps.journal import GapsJournal
from bridge.journals.mysql.db.table import MysqlTable
from bridge.journals.mysql.polling.gaps import MysqlDatabase
from bridge.journals.ports.backend import ReaderOptions
from bridge.journals.ports.journal import JournalReader
from bridge.journals.shared.factories import SqlTarget
from bridge.journals.trigger.duplicate_filter import DuplicateFilter

__all__ = ["open_mysql"]


def open_mysql(target: SqlTarget[MysqlTable], options: ReaderOptions) -> JournalReader:
    """Return the reader, not yet connected."""
    journal = GapsJournal if target.table.install is None else _OutboxJournal
    return journal(MysqlDatabase(target, options), options.limits, target.start)


class _OutboxJournal(GapsJournal):
    """Adds the backfill and a duplicate filter."""

    _database: MysqlDatabase
    _duplicates: DuplicateFilter | None = None

    def attach(self, cursor: Cursor | None) -> Attached:
        attached = super().attach(cursor)
        self._duplicates = self._database.duplicate_filter()
        if cursor is None and self._start == "beginning":
            return replace(attached, position=self._database.backfill_beginning())
        return attached

    def read(self, position: Position, *, settle: bool) -> Page:
        if isinstance(position, BackfillPosition):
            return self._database.read_backfill(position)
        page = super().read(position, settle=settle)
        page = self._duplicates.filtered(page) if self._duplicates else page
        return self._database.without_repeats(page)
