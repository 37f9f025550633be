"""Find the events of the log that the rows of a later unreadable entry may have overtaken.

Those rows are published first, with the backfill: the table does not show which entry wrote a row.
"""

from bridge.core.model.gtids import GtidState
from bridge.core.model.positions import BinlogPosition
from bridge.core.model.rows import Page, RowKey
from bridge.journals.mysql.db.column_sql import stored_id
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.statements import load
from bridge.journals.mysql.db.table import MysqlTable

__all__ = ["overtaken"]


def overtaken(
    session: MysqlSession, table: MysqlTable, page: Page, last_skipped: GtidState
) -> set[RowKey]:
    """Return the keys of a page's late events.

    Without sequence numbers, these are all that precede the end of `last_skipped`: the backfill
    lists no entities, and its rows may be deleted by now.
    """
    if not isinstance(page.window, BinlogPosition) or page.window.taken.covers(last_skipped):
        return set()
    earlier = (row for row in page.rows if not _follows(row.place[0], last_skipped))
    keys = {RowKey(row.persistence_id, row.sequence_nr) for row in earlier}
    if table.numbers_events or not keys:
        return keys
    app, journal = table.reader or ("", "")
    params = {"app": app, "journal": journal, "ids": list({stored_id(pid) for pid, _ in keys})}
    highest: dict[str, int] = dict(session.rows(load("binlog", "highest_before"), params))
    return {key for key in keys if key[1] < highest.get(stored_id(key[0]), key[1])}


def _follows(before: object, gtids: GtidState) -> bool:
    return GtidState.parse(str(before)).covers(gtids)
