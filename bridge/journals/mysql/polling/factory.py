"""The adapters of a MySQL or MariaDB journal with the `gaps` ordering."""

from functools import partial

from bridge.journals.mysql.db.outbox_table import MysqlOutboxTable
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.table import MysqlTable
from bridge.journals.mysql.polling.health import MysqlHealth
from bridge.journals.mysql.polling.journal import open_mysql
from bridge.journals.mysql.polling.outbox import MysqlOutbox
from bridge.journals.mysql.polling.verify import MysqlSource
from bridge.journals.mysql.setup.installer import MysqlInstaller
from bridge.journals.mysql.setup.trigger_check import Triggers
from bridge.journals.ports.backend import Target
from bridge.journals.shared.factories import SqlFactories

__all__ = ["FACTORIES", "table_of"]


def table_of(target: Target) -> MysqlTable:
    """Describe the journal's table and the objects installed for it."""
    journal = target.journal
    reader = target.relay if journal.effective_ordering == "binlog" else None
    return MysqlTable(
        journal.layout,
        journal.install,
        journal.table,
        reader,
        journal.effective_layout,
        journal.delete_after_ms,
        journal.mark_sent,
    )


def _has_trigger(session: MysqlSession, table: MysqlTable) -> bool:
    return Triggers(session, table).interruption() is None


FACTORIES = SqlFactories(
    table_of=table_of,
    new_reader=open_mysql,
    new_installer=MysqlInstaller,
    new_health=MysqlHealth,
    new_outbox=MysqlOutbox,
    new_table=partial(MysqlOutboxTable, has_trigger=_has_trigger),
    new_source=MysqlSource,
)
