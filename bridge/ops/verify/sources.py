"""Configuration of a journal → its side of the comparison."""

from pathlib import Path

from bridge.config import Config
from bridge.core.model.cursor import Cursor
from bridge.journals.ports.verify import VerifySource
from bridge.journals.registry import (
    generic_tables,
    is_generic,
    journal_with_driver,
    mysql_table,
    postgres_table,
    sqlite_table,
)
from bridge.journals.sqlite.db.session import path_of
from bridge.journals.sqlite.polling.verify import SqliteSource
from bridge.journals.watermark.factory import store_module
from bridge.kafka.factory import kafka_topics, published_heads

__all__ = ["open_source"]

_UNORDERED = {
    "cassandra": "bridge.journals.cassandra.verify",
    "dynamodb": "bridge.journals.dynamodb.verify",
    "mongodb": "bridge.journals.mongodb.verify",
    "s3": "bridge.journals.s3.verify",
}
"""Store without an order → the module with its `open_source`; each driver is an extra."""


def open_source(
    config: Config, name: str, cursor: Cursor | None, *, contents: bool = False
) -> VerifySource:
    """The journal's snapshot of this moment, judged by `cursor`.

    Args:
        contents: rows come with their content.
    """
    limit = config.relay.max_payload_bytes if contents else None
    journal = journal_with_driver(config, name)
    url = journal.read_url()
    if journal.strategy == "watermark":
        heads = None if cursor is None else published_heads(config, name, kafka_topics(config))
        store = store_module(journal, _UNORDERED)
        source: VerifySource = store.open_source(journal, heads, limit)
        return source
    if journal.strategy == "binlog":
        from bridge.journals.mysql.binlog.verify import BinlogSource  # noqa: PLC0415 - an extra

        return BinlogSource(url, mysql_table(config, name), cursor, limit)
    if is_generic(journal):
        from bridge.journals.generic.verify import GenericSource  # noqa: PLC0415 - seldom used

        return GenericSource(url, generic_tables(journal), cursor, limit)
    if journal.database == "mysql":
        from bridge.journals.mysql.polling.verify import MysqlSource  # noqa: PLC0415 - an extra

        return MysqlSource(url, mysql_table(config, name), cursor, limit)
    if journal.database == "postgresql":
        from bridge.journals.postgres.polling.verify import PostgresSource  # noqa: PLC0415 - an extra

        if journal.strategy == "wal":
            from bridge.journals.postgres.wal.verify import PostgresWalSource  # noqa: PLC0415 - an extra

            return PostgresWalSource(url, postgres_table(config, name), cursor, limit)
        return PostgresSource(url, postgres_table(config, name), cursor, limit)
    file = Path(path_of(url))
    return SqliteSource(file, sqlite_table(journal), cursor, limit)
