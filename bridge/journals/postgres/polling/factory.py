"""The adapters of a PostgreSQL journal with the `snapshot` or `gaps` ordering."""

from bridge.journals.gaps.journal import GapsJournal
from bridge.journals.ports.backend import ReaderOptions, Target, VerifyOptions
from bridge.journals.ports.heads import HeadsView
from bridge.journals.ports.health import JournalHealth
from bridge.journals.ports.journal import Installer, JournalReader
from bridge.journals.ports.outbox import Outbox
from bridge.journals.ports.verify import VerifySource
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.polling.gaps import PostgresGaps
from bridge.journals.postgres.polling.health import PostgresHealth
from bridge.journals.postgres.polling.journal import PostgresJournal
from bridge.journals.postgres.polling.outbox import PostgresOutbox
from bridge.journals.postgres.polling.verify import PostgresSource
from bridge.journals.postgres.setup.installer import PostgresInstaller
from bridge.journals.shared.checkpoints import PurgePolicy

__all__ = ["health", "installer", "outbox", "reader", "table_of", "verify_source"]


def table_of(target: Target) -> JournalTable:
    """Describe the journal's table and the objects installed for it."""
    journal = target.journal
    return JournalTable(
        journal.layout,
        journal.install,
        schema=journal.schema_name or "public",
        table=journal.table,
        by_id=journal.effective_ordering == "gaps",
        columns=journal.effective_layout if journal.columns else None,
        reader=target.relay if journal.capabilities.has_slot else None,
    )


def reader(target: Target, options: ReaderOptions) -> JournalReader:
    if target.journal.effective_ordering == "gaps":
        database = PostgresGaps(
            app=target.app,
            name=target.name,
            url=target.url,
            table=table_of(target),
            limits=options.limits,
            standbys=target.journal.standbys,
            shard=options.shard.number,
        )
        return GapsJournal(database, options.limits, target.journal.start)
    return PostgresJournal(
        app=target.app,
        name=target.name,
        url=target.url,
        table=table_of(target),
        limits=options.limits,
        start=target.journal.start,
        shard=options.shard.number,
        standbys=target.journal.standbys,
        writes_checkpoint=options.writes_checkpoint,
        only=options.only,
    )


def installer(target: Target) -> Installer:
    return PostgresInstaller(target.app, target.name, target.url, table_of(target))


def health(target: Target, _: HeadsView) -> JournalHealth:
    return PostgresHealth(target.app, target.name, target.url, table_of(target))


def outbox(target: Target) -> Outbox | None:
    if not target.purges_outbox:
        return None
    return PostgresOutbox(
        app=target.app,
        name=target.name,
        url=target.url,
        table=table_of(target),
        policy=PurgePolicy(target.journal.outbox_retention_ms),
    )


def verify_source(target: Target, options: VerifyOptions) -> VerifySource:
    return PostgresSource(target.url, table_of(target), options.cursor, options.max_payload_bytes)
