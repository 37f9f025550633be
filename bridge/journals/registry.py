"""Configuration of a journal → its adapter. A database's driver is loaded only when it is used."""

from typing import TYPE_CHECKING

from bridge.config import Config, Journal
from bridge.drivers.extras import require_driver
from bridge.journals.gaps.journal import GapsJournal
from bridge.journals.ports.health import JournalHealth
from bridge.journals.ports.journal import Installer, JournalReader, PageLimits
from bridge.journals.ports.outbox import Outbox
from bridge.journals.sqlite.db.table import SqliteTable
from bridge.journals.sqlite.polling.health import SqliteHealth
from bridge.journals.sqlite.polling.journal import SqliteJournal
from bridge.journals.sqlite.polling.outbox import SqliteOutbox
from bridge.journals.sqlite.setup.installer import SqliteInstaller
from bridge.journals.watermark.factory import open_unordered, store_kind
from bridge.journals.watermark.health import UnorderedHealth
from bridge.journals.watermark.store import HeadsView, NoHeads

if TYPE_CHECKING:
    from bridge.journals.generic.tables import BridgeTables
    from bridge.journals.mysql.db.table import MysqlTable
    from bridge.journals.postgres.db.table import JournalTable

__all__ = [
    "generic_tables",
    "is_generic",
    "journal_with_driver",
    "mysql_table",
    "open_health",
    "open_installer",
    "open_journal",
    "open_outbox",
    "postgres_table",
    "sqlite_table",
]

_DEFAULT_SCHEMA = "public"


def postgres_table(config: Config, name: str) -> "JournalTable":
    """What to read in PostgreSQL."""
    from bridge.journals.postgres.db.table import JournalTable  # noqa: PLC0415 - an extra

    journal = config.journals[name]
    return JournalTable(
        journal.layout,
        journal.install,
        schema=journal.schema_name or _DEFAULT_SCHEMA,
        table=journal.table,
        by_id=journal.strategy == "gaps",
        columns=journal.shape if journal.columns else None,
        reader=(config.app, name) if journal.strategy == "wal" else None,
    )


def mysql_table(config: Config, name: str) -> "MysqlTable":
    """What to read in MySQL or MariaDB."""
    from bridge.journals.mysql.db.table import MysqlTable  # noqa: PLC0415 - an extra

    journal = config.journals[name]
    reader = (config.app, name) if journal.strategy == "binlog" else None
    columns = journal.shape if journal.columns else None
    return MysqlTable(journal.layout, journal.install, journal.table, reader, columns)


def sqlite_table(journal: Journal) -> SqliteTable:
    """What to read in an SQLite file."""
    columns = journal.shape if journal.columns else None
    return SqliteTable(journal.layout, journal.install, journal.table, columns)


def generic_tables(journal: Journal) -> "BridgeTables":
    """What to read in any other database, or where ids are counted."""
    from bridge.journals.generic.tables import BridgeTables  # noqa: PLC0415 - seldom used

    return BridgeTables(journal.schema_name, counted=journal.strategy == "counter")


def journal_with_driver(config: Config, name: str) -> Journal:
    """Return a journal's configuration; raise `SetupError` if its extra is not installed."""
    journal = config.journals[name]
    require_driver(journal.database, journal.strategy)
    return journal


def is_generic(journal: Journal) -> bool:
    """Whether a journal is read by SQLAlchemy alone."""
    return journal.database == "generic" or journal.strategy == "counter"


def open_journal(
    config: Config,
    name: str,
    limits: PageLimits,
    shard: int = 0,
    *,
    claims: bool = True,
    heads: HeadsView | None = None,
) -> JournalReader:
    """The adapter of a configured journal, for one shard; not yet connected.

    Args:
        claims: whether it claims the rows of an outbox when it is attached. Without a cursor that
            voids what this reader claimed before, so whoever only looks must not: a cursor that
            needs rows which are purged would be accepted from then on.
        heads: what is published of the shard's entities, which a store without an order needs to be
            read; None: for whoever reads nothing.
    """
    journal = journal_with_driver(config, name)
    if journal.database == "sqlite":
        return SqliteJournal(
            app=config.app,
            name=name,
            url=journal.read_url(),
            table=sqlite_table(journal),
            limits=limits,
            start=journal.start,
            shard=shard,
            claims=claims,
        )
    if journal.strategy == "watermark":
        return open_unordered(config, name, limits, shard, heads or NoHeads())
    if journal.strategy == "binlog":
        from bridge.journals.mysql.binlog.journal import BinlogJournal  # noqa: PLC0415 - an extra

        return BinlogJournal(
            reader=(config.app, name),
            url=journal.read_url(),
            table=mysql_table(config, name),
            limits=limits,
            start=journal.start,
            shard=shard,
            claims=claims,
        )
    if is_generic(journal):
        from bridge.journals.generic.database import GenericDatabase  # noqa: PLC0415 - seldom used

        tables = generic_tables(journal)
        generic = GenericDatabase((config.app, name), journal.read_url(), tables, shard=shard)
        return GapsJournal(generic, limits, journal.start)
    if journal.database == "mysql":
        from bridge.journals.mysql.polling.journal import open_mysql  # noqa: PLC0415 - an extra

        return open_mysql(
            relay=(config.app, name),
            url=journal.read_url(),
            table=mysql_table(config, name),
            limits=limits,
            start=journal.start,
            shard=shard,
            claims=claims,
        )
    if journal.strategy == "gaps":
        from bridge.journals.postgres.polling.gaps import PostgresGaps  # noqa: PLC0415 - an extra

        database = PostgresGaps(
            app=config.app,
            name=name,
            url=journal.read_url(),
            table=postgres_table(config, name),
            limits=limits,
            standbys=journal.standbys,
            shard=shard,
        )
        return GapsJournal(database, limits, journal.start)
    if journal.strategy == "wal":
        from bridge.journals.postgres.wal.journal import WalJournal  # noqa: PLC0415 - an extra

        return WalJournal(
            app=config.app,
            name=name,
            url=journal.read_url(),
            table=postgres_table(config, name),
            limits=limits,
            start=journal.start,
            standbys=journal.standbys,
            shard=shard,
            renews=claims,
        )
    from bridge.journals.postgres.polling.journal import PostgresJournal  # noqa: PLC0415 - an extra

    return PostgresJournal(
        app=config.app,
        name=name,
        url=journal.read_url(),
        table=postgres_table(config, name),
        limits=limits,
        start=journal.start,
        standbys=journal.standbys,
        shard=shard,
        claims=claims,
    )


def open_installer(config: Config, name: str) -> Installer:
    """The installer of a configured journal."""
    journal = journal_with_driver(config, name)
    if journal.database == "sqlite":
        return SqliteInstaller(config.app, name, journal.read_url(), sqlite_table(journal))
    if journal.strategy == "watermark":
        return store_kind(journal).open_installer((config.app, name), journal)
    if is_generic(journal):
        from bridge.journals.generic.installer import GenericInstaller  # noqa: PLC0415

        return GenericInstaller(config.app, name, journal.read_url(), generic_tables(journal))
    if journal.database == "mysql":
        from bridge.journals.mysql.setup.installer import MysqlInstaller  # noqa: PLC0415 - an extra

        return MysqlInstaller(config.app, name, journal.read_url(), mysql_table(config, name))
    if journal.strategy == "wal":
        from bridge.journals.postgres.wal.installer import WalInstaller  # noqa: PLC0415 - an extra

        return WalInstaller(journal.read_url(), postgres_table(config, name))
    from bridge.journals.postgres.setup.installer import PostgresInstaller  # noqa: PLC0415 - an extra

    return PostgresInstaller(config.app, name, journal.read_url(), postgres_table(config, name))


def open_health(config: Config, name: str, heads: HeadsView | None = None) -> JournalHealth:
    """The view on a configured journal from outside the relay, not yet connected.

    Args:
        heads: what is published of all entities, without which a store without an order cannot say
            how much waits.
    """
    journal = journal_with_driver(config, name)
    if journal.database == "sqlite":
        return SqliteHealth(config.app, name, journal.read_url(), sqlite_table(journal))
    if journal.strategy == "watermark":
        store = store_kind(journal).open_store((config.app, name), journal, 0)
        return UnorderedHealth(store, heads or NoHeads())
    if journal.strategy == "binlog":
        from bridge.journals.mysql.binlog.health import BinlogHealth  # noqa: PLC0415 - an extra

        return BinlogHealth(config.app, name, journal.read_url(), mysql_table(config, name))
    if is_generic(journal):
        from bridge.journals.generic.health import GenericHealth  # noqa: PLC0415

        return GenericHealth(config.app, name, journal.read_url(), generic_tables(journal))
    if journal.database == "mysql":
        from bridge.journals.mysql.polling.health import MysqlHealth  # noqa: PLC0415 - an extra

        return MysqlHealth(config.app, name, journal.read_url(), mysql_table(config, name))
    from bridge.journals.postgres.polling.health import PostgresHealth  # noqa: PLC0415 - an extra
    from bridge.journals.postgres.wal.health import PostgresWalHealth  # noqa: PLC0415 - an extra

    kind = PostgresWalHealth if journal.strategy == "wal" else PostgresHealth
    return kind(config.app, name, journal.read_url(), postgres_table(config, name))


def open_outbox(config: Config, name: str) -> Outbox | None:
    """What a configured journal's database keeps until it is published, not yet connected.

    None if nothing is to be purged.
    """
    journal = journal_with_driver(config, name)
    if journal.strategy == "wal":
        from bridge.journals.postgres.wal.retention import WalRetention  # noqa: PLC0415 - an extra

        table = postgres_table(config, name)
        return WalRetention(app=config.app, name=name, url=journal.read_url(), table=table)
    if journal.install != "outbox" or journal.outbox_retention_ms < 0:
        return None
    url, retention_ms = journal.read_url(), journal.outbox_retention_ms
    if journal.database == "mysql":
        from bridge.journals.mysql.polling.outbox import MysqlOutbox  # noqa: PLC0415 - an extra

        return MysqlOutbox(
            relay=(config.app, name),
            url=url,
            table=mysql_table(config, name),
            retention_ms=retention_ms,
        )
    if journal.database == "sqlite":
        return SqliteOutbox(
            app=config.app,
            name=name,
            url=url,
            table=sqlite_table(journal),
            retention_ms=retention_ms,
        )
    from bridge.journals.postgres.polling.outbox import PostgresOutbox  # noqa: PLC0415 - an extra

    return PostgresOutbox(
        app=config.app,
        name=name,
        url=url,
        table=postgres_table(config, name),
        retention_ms=retention_ms,
    )
