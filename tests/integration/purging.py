"""Immediate purging of rows that a relay would purge only once more have accumulated."""

from pathlib import Path

from bridge.config import Config, load_config
from bridge.journals.mysql.polling.factory import table_of as mysql_table
from bridge.journals.mysql.polling.outbox import MysqlOutbox
from bridge.journals.ports.backend import Target
from bridge.journals.ports.outbox import Outbox
from bridge.journals.postgres.polling.factory import table_of as postgres_table
from bridge.journals.postgres.polling.outbox import PostgresOutbox
from bridge.journals.shared.checkpoints import PurgePolicy
from bridge.kafka.client.brokers import brokers_of
from bridge.relay.process.outbox_purger import published_by_all

__all__ = ["purge_all"]


def purge_all(file: Path, name: str = "orders") -> None:
    """Run one purge round for a configured journal that retains no published rows."""
    config = load_config(file, {})
    outbox = _outbox(config, name)
    try:
        checkpoint = outbox.checkpoint()
        published = published_by_all(config, name, brokers_of(config))
        assert checkpoint is not None
        assert published is not None
        outbox.release(checkpoint, published.cursor, published.parked)
        while outbox.purge():
            pass
    finally:
        outbox.close()


def _outbox(config: Config, name: str) -> Outbox:
    journal = config.journals[name]
    url, target = journal.read_url(), Target(config.app, name, journal)
    if journal.database == "mysql":
        table = mysql_table(target)
        return MysqlOutbox(
            relay=(config.app, name), url=url, table=table, policy=PurgePolicy(kept=0, slack=0)
        )
    return PostgresOutbox(
        app=config.app,
        name=name,
        url=url,
        table=postgres_table(target),
        policy=PurgePolicy(kept=0, slack=0),
    )
