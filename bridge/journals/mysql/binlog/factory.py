"""The adapters of a MySQL or MariaDB journal with the `binlog` ordering."""

from functools import partial

from bridge.journals.mysql.binlog.gtid_range import end_of_visible
from bridge.journals.mysql.binlog.health import BinlogHealth
from bridge.journals.mysql.binlog.journal import open_binlog_journal
from bridge.journals.mysql.binlog.setup.installer import open_binlog_installer
from bridge.journals.mysql.binlog.verify import open_binlog_source
from bridge.journals.mysql.db.outbox_table import MysqlOutboxTable
from bridge.journals.mysql.polling.factory import table_of
from bridge.journals.shared.factories import SqlFactories

__all__ = ["FACTORIES"]


FACTORIES = SqlFactories(
    table_of=table_of,
    new_reader=open_binlog_journal,
    new_installer=open_binlog_installer,
    new_health=BinlogHealth,
    new_outbox=None,
    new_table=partial(MysqlOutboxTable, logged=end_of_visible),
    new_source=open_binlog_source,
)
