"""Find the rows that may or may not predate `start: now`: no id or time shows them as new."""

from contextlib import ExitStack, closing

from bridge.admin.context import JournalContext
from bridge.journals.ports.heads import NoHeads
from bridge.journals.ports.verify import RowState
from bridge.journals.registry import open_verify_source
from bridge.reconcile.event_facts import event_id_facts
from bridge.reconcile.temp_database import TempDatabase

__all__ = ["RowsOfUnknownAge"]

_TABLES = "CREATE TABLE rows (pid BLOB, id INTEGER, PRIMARY KEY (pid, id)) WITHOUT ROWID;"


class RowsOfUnknownAge(TempDatabase):
    """An on-disk set of these rows, for a journal whose relay numbers the events.

    It also has the rows that `bridge init` has proven old, but those are in no backfill.
    """

    def __init__(self, context: JournalContext) -> None:
        super().__init__(_TABLES)
        with ExitStack() as on_failure:
            on_failure.callback(self.close)
            with closing(open_verify_source(context.config, context.name, None, NoHeads)) as table:
                rows = (
                    (row.persistence_id, event_id_facts(row.event_id).id or 0)
                    for row in table.rows()
                    if row.state != RowState.EXPECTED
                )
                self._insert("INSERT OR IGNORE INTO rows VALUES (?, ?)", rows)
            on_failure.pop_all()

    def has(self, persistence_id: bytes, event_id: int | None) -> bool:
        """Return whether a row of this entity has an event id with this digest."""
        query = "SELECT 1 FROM rows WHERE pid = ? AND id = ?"
        return bool(self._rows(query, (persistence_id, event_id or 0)))
