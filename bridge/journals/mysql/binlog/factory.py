"""The adapters of a MySQL or MariaDB journal with the `binlog` ordering."""

from dataclasses import replace
from functools import partial

from bridge.journals.log.reader import OutboxReader
from bridge.journals.mysql.binlog.gtid_range import end_of_visible
from bridge.journals.mysql.binlog.health import BinlogHealth
from bridge.journals.mysql.binlog.journal import BinlogJournal, BinlogOutbox
from bridge.journals.mysql.binlog.setup.installer import KeyedInstaller, OutboxInstaller
from bridge.journals.mysql.binlog.verify import BinlogSource, open_binlog_outbox_source
from bridge.journals.mysql.db.outbox_table import MysqlOutboxTable
from bridge.journals.mysql.polling.factory import table_of
from bridge.journals.shared.factories import SqlFactories

__all__ = ["FACTORIES", "OUTBOX_FACTORIES"]


FACTORIES = SqlFactories(
    table_of=table_of,
    new_reader=BinlogJournal,
    new_installer=KeyedInstaller,
    new_health=BinlogHealth,
    new_outbox=None,
    new_table=partial(MysqlOutboxTable, logged=end_of_visible),
    new_source=BinlogSource,
)

OUTBOX_FACTORIES = replace(
    FACTORIES,
    new_reader=partial(OutboxReader, BinlogOutbox),
    new_installer=OutboxInstaller,
    new_source=open_binlog_outbox_source,
)
