"""The adapters of a MySQL or MariaDB journal with the `binlog` ordering."""

from bridge.journals.mysql.binlog.health import BinlogHealth
from bridge.journals.mysql.binlog.journal import BinlogJournal
from bridge.journals.mysql.binlog.verify import open_binlog_source
from bridge.journals.mysql.polling.factory import table_of
from bridge.journals.mysql.setup.installer import MysqlInstaller
from bridge.journals.shared.factories import SqlFactories

__all__ = ["FACTORIES"]


FACTORIES = SqlFactories(
    table_of=table_of,
    new_reader=BinlogJournal,
    new_installer=MysqlInstaller,
    new_health=BinlogHealth,
    new_outbox=None,
    new_source=open_binlog_source,
)
