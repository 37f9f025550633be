"""The adapters of a MySQL or MariaDB journal with the `gaps` ordering."""

from bridge.journals.mysql.db.table import MysqlTable
from bridge.journals.mysql.polling.health import MysqlHealth
from bridge.journals.mysql.polling.journal import open_mysql
from bridge.journals.mysql.polling.outbox import MysqlOutbox
from bridge.journals.mysql.polling.verify import MysqlSource
from bridge.journals.mysql.setup.installer import MysqlInstaller
from bridge.journals.ports.backend import ReaderOptions, Target, VerifyOptions
from bridge.journals.ports.heads import HeadsView
from bridge.journals.ports.health import JournalHealth
from bridge.journals.ports.journal import Installer, JournalReader
from bridge.journals.ports.outbox import Outbox
from bridge.journals.ports.verify import VerifySource
from bridge.journals.shared.checkpoints import PurgePolicy

__all__ = ["health", "installer", "outbox", "reader", "table_of", "verify_source"]


def table_of(target: Target) -> MysqlTable:
    """Describe the journal's table and the objects installed for it."""
    journal = target.journal
    reader = target.relay if journal.effective_ordering == "binlog" else None
    columns = journal.effective_layout if journal.columns else None
    return MysqlTable(journal.layout, journal.install, journal.table, reader, columns)


def reader(target: Target, options: ReaderOptions) -> JournalReader:
    return open_mysql(
        relay=target.relay,
        url=target.url,
        table=table_of(target),
        limits=options.limits,
        start=target.journal.start,
        shard=options.shard.number,
        writes_checkpoint=options.writes_checkpoint,
    )


def installer(target: Target) -> Installer:
    return MysqlInstaller(target.app, target.name, target.url, table_of(target))


def health(target: Target, _: HeadsView) -> JournalHealth:
    return MysqlHealth(target.app, target.name, target.url, table_of(target))


def outbox(target: Target) -> Outbox | None:
    if not target.purges_outbox:
        return None
    return MysqlOutbox(
        relay=target.relay,
        url=target.url,
        table=table_of(target),
        policy=PurgePolicy(target.journal.outbox_retention_ms),
    )


def verify_source(target: Target, options: VerifyOptions) -> VerifySource:
    return MysqlSource(target.url, table_of(target), options.cursor, options.max_payload_bytes)
