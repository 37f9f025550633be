"""The versions of a journal's names in MariaDB's catalog."""

from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.state import timeline
from bridge.journals.mysql.db.statements import load
from bridge.journals.mysql.db.table import MysqlTable
from bridge.journals.shared.name_changes import NameVersion

__all__ = ["name_versions"]


def name_versions(session: MysqlSession, table: MysqlTable) -> list[NameVersion]:
    """Return none for MySQL, where a rename leaves no trace, and for a log, which shows it."""
    if not session.is_mariadb or table.reader is not None:
        return []
    server, statement = timeline(session), load("catalog", "name_version")
    versions = {
        f"table {name}": str(session.value(statement, {"table": name}))
        for name in (table.table, *table.triggers.values())
    }
    return [NameVersion(f"{server} {name}", name, version) for name, version in versions.items()]
