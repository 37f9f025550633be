"""The adapters of a SQLite journal."""

from pathlib import Path

from bridge.journals.ports.backend import ReaderOptions, Target, VerifyOptions
from bridge.journals.ports.heads import HeadsView
from bridge.journals.ports.health import JournalHealth
from bridge.journals.ports.journal import Installer, JournalReader
from bridge.journals.ports.outbox import Outbox
from bridge.journals.ports.verify import VerifySource
from bridge.journals.shared.checkpoints import PurgePolicy
from bridge.journals.sqlite.db.connection import path_of
from bridge.journals.sqlite.db.table import SqliteTable
from bridge.journals.sqlite.polling.health import SqliteHealth
from bridge.journals.sqlite.polling.journal import SqliteJournal
from bridge.journals.sqlite.polling.outbox import SqliteOutbox
from bridge.journals.sqlite.polling.verify import SqliteSource
from bridge.journals.sqlite.setup.installer import SqliteInstaller

__all__ = ["health", "installer", "outbox", "reader", "verify_source"]


def _table(target: Target) -> SqliteTable:
    journal = target.journal
    columns = journal.effective_layout if journal.columns else None
    return SqliteTable(journal.layout, journal.install, journal.table, columns)


def reader(target: Target, options: ReaderOptions) -> JournalReader:
    return SqliteJournal(
        app=target.app,
        name=target.name,
        url=target.url,
        table=_table(target),
        limits=options.limits,
        start=target.journal.start,
        shard=options.shard.number,
        writes_checkpoint=options.writes_checkpoint,
    )


def installer(target: Target) -> Installer:
    return SqliteInstaller(target.app, target.name, target.url, _table(target))


def health(target: Target, _: HeadsView) -> JournalHealth:
    return SqliteHealth(target.app, target.name, target.url, _table(target))


def outbox(target: Target) -> Outbox | None:
    if not target.purges_outbox:
        return None
    return SqliteOutbox(
        app=target.app,
        name=target.name,
        url=target.url,
        table=_table(target),
        policy=PurgePolicy(target.journal.outbox_retention_ms),
    )


def verify_source(target: Target, options: VerifyOptions) -> VerifySource:
    return SqliteSource(
        Path(path_of(target.url)), _table(target), options.cursor, options.max_payload_bytes
    )
