"""The adapters of a SQLite journal."""

from pathlib import Path

from bridge.core.model.cursor import Cursor
from bridge.journals.ports.backend import Target
from bridge.journals.ports.verify import VerifySource
from bridge.journals.shared.factories import SqlFactories
from bridge.journals.sqlite.db.connection import path_of
from bridge.journals.sqlite.db.table import SqliteTable
from bridge.journals.sqlite.polling.health import SqliteHealth
from bridge.journals.sqlite.polling.journal import SqliteJournal
from bridge.journals.sqlite.polling.outbox import SqliteOutbox
from bridge.journals.sqlite.polling.verify import SqliteSource
from bridge.journals.sqlite.setup.installer import SqliteInstaller

__all__ = ["FACTORIES"]


def _table(target: Target) -> SqliteTable:
    journal = target.journal
    return SqliteTable(journal.layout, journal.install, journal.table, journal.effective_layout)


def _source(
    url: str, table: SqliteTable, cursor: Cursor | None, max_bytes: int | None
) -> VerifySource:
    return SqliteSource(Path(path_of(url)), table, cursor, max_bytes)


FACTORIES = SqlFactories(
    table_of=_table,
    new_reader=SqliteJournal,
    new_installer=SqliteInstaller,
    new_health=SqliteHealth,
    new_outbox=SqliteOutbox,
    new_source=_source,
)
