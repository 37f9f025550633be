"""Turn the raw rows of a query into a page, fetching large rows one by one."""

from collections.abc import Sequence
from functools import partial

from psycopg import Connection
from psycopg.rows import TupleRow

from bridge.core.model.losses import LossCause
from bridge.core.model.rows import JournalRow
from bridge.errors import shortened
from bridge.journals.ports.journal import PageLimits
from bridge.journals.postgres.db.read_queries import Query, ReadQueries
from bridge.journals.shared.rows.page_builder import Content, take_page
from bridge.journals.shared.rows.raw import SIZE, TEXTS, RawRow, key_of
from bridge.logs import get_logger
from bridge.logs.losses import report_loss

__all__ = ["fetch_all", "read_rows", "take_rows"]

_log = get_logger("bridge.journals")


def read_rows(
    conn: Connection[TupleRow], queries: ReadQueries, limits: PageLimits, query: Query
) -> tuple[list[JournalRow], bool]:
    """Return a page of a query's rows in its order, and whether more follow.

    Args:
        queries: built `query`; see `ReadQueries.on`.
    """
    while True:
        found = fetch_all(conn, query, limits.max_rows + 1)  # one more shows whether more follow
        rows, used = take_rows(conn, queries, limits, found)
        if rows or not found:  # otherwise all that fitted were deleted meanwhile
            return rows, used < len(found)


def fetch_all(conn: Connection[TupleRow], query: Query, limit: int) -> list[RawRow]:
    """Return the first rows of a query."""
    with conn.cursor(binary=True) as cursor:
        text = f"{query.text}\nLIMIT {limit}"
        return cursor.execute(text, query.params, prepare=query.is_routine).fetchall()


def take_rows(
    conn: Connection[TupleRow], queries: ReadQueries, limits: PageLimits, found: Sequence[RawRow]
) -> tuple[list[JournalRow], int]:
    """Return a page from the start of `found`, and how many raw rows it used up."""
    return take_page(found, queries.row_maker, partial(_content, conn, queries), limits)


def _content(conn: Connection[TupleRow], queries: ReadQueries, raw: RawRow) -> Content | None:
    if raw[SIZE] <= queries.inline_bytes:  # nothing was withheld: the payload is NULL
        return Content(0, 0, None, *(raw[at] for at in TEXTS))
    for query in queries.content(raw):
        if found := fetch_all(conn, query, 1):
            return Content(*found[0])
    pid, number = key_of(raw)
    report_loss(_log.warning, LossCause.DELETED, persistence_id=shortened(pid), seq=number)
    return None
