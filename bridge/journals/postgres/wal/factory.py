"""The adapters of a PostgreSQL journal with the `wal` ordering."""

from bridge.journals.ports.backend import ReaderOptions, Target, VerifyOptions
from bridge.journals.ports.heads import HeadsView
from bridge.journals.ports.health import JournalHealth
from bridge.journals.ports.journal import Installer, JournalReader
from bridge.journals.ports.outbox import Outbox
from bridge.journals.ports.verify import VerifySource
from bridge.journals.postgres.polling.factory import table_of
from bridge.journals.postgres.wal.health import PostgresWalHealth
from bridge.journals.postgres.wal.installer import WalInstaller
from bridge.journals.postgres.wal.journal import WalJournal
from bridge.journals.postgres.wal.retention import WalRetention
from bridge.journals.postgres.wal.verify import PostgresWalSource

__all__ = ["health", "installer", "outbox", "reader", "verify_source"]


def reader(target: Target, options: ReaderOptions) -> JournalReader:
    return WalJournal(
        app=target.app,
        name=target.name,
        url=target.url,
        table=table_of(target),
        limits=options.limits,
        start=target.journal.start,
        shard=options.shard.number,
        standbys=target.journal.standbys,
        renews=options.writes_checkpoint,
    )


def installer(target: Target) -> Installer:
    return WalInstaller(target.url, table_of(target))


def health(target: Target, _: HeadsView) -> JournalHealth:
    return PostgresWalHealth(target.app, target.name, target.url, table_of(target))


def outbox(target: Target) -> Outbox | None:
    return WalRetention(app=target.app, name=target.name, url=target.url, table=table_of(target))


def verify_source(target: Target, options: VerifyOptions) -> VerifySource:
    return PostgresWalSource(
        target.url, table_of(target), options.cursor, options.max_payload_bytes
    )
