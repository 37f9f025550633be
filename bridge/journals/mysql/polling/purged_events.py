"""Query which events were purged from a MySQL or MariaDB outbox."""

import json
from collections.abc import Collection, Mapping

from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.statements import MysqlStatements

__all__ = ["MysqlPurgedEvents"]


class MysqlPurgedEvents:
    """Implements :class:`bridge.journals.shared.duplicate_filter.PurgedEvents`."""

    def __init__(self, session: MysqlSession, statements: MysqlStatements) -> None:
        self._session = session
        self._up_to = statements.get("outbox", "purged_up_to")
        self._among = statements.get("outbox", "purged_among")

    def up_to(self, persistence_ids: Collection[str]) -> Mapping[str, int]:
        found = self._session.rows(self._up_to, {"pids": list(persistence_ids)})
        return {pid: int(last) for pid, last in found}

    def among(self, events: Collection[tuple[str, int]]) -> Collection[tuple[str, int]]:
        found = self._session.rows(self._among, {"events": json.dumps(list(events))})
        return [(pid, int(nr)) for pid, nr in found]
