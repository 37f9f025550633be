"""Build pages from statements that withhold large values, and fetch those one by one."""

from collections.abc import Iterator, Mapping, Sequence
from operator import add
from typing import Any

from bridge.core.model.limits import EventLimits
from bridge.core.model.rows import JournalRow
from bridge.journals.mysql.db.catalog import columns, engine_of
from bridge.journals.mysql.db.server import exact_collation
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.statements import INLINE_BYTES, MysqlStatements, load
from bridge.journals.mysql.db.table import BEFORE_TABLE, MysqlTable
from bridge.journals.ports.journal import PageLimits
from bridge.journals.shared.rows.mapper import RowMaker
from bridge.journals.shared.rows.page_builder import Content, take_columns, take_page
from bridge.journals.shared.rows.raw import (
    METADATA,
    PERSISTENCE_ID,
    SIZE,
    SORT_KEY,
    TEXTS,
    RawRow,
    key_of,
)

__all__ = ["RowFetcher", "decoded", "reading_statements"]


def reading_statements(
    session: MysqlSession, table: MysqlTable, limits: PageLimits | None = None
) -> MysqlStatements:
    """Return the statements for the journal as it is now, and for pages within `limits`."""
    inline = max(1024, 4 * limits.max_bytes // limits.max_rows) if limits else INLINE_BYTES
    keyed = table.has_keys
    if table.reader is not None and table.is_unnumbered:  # an empty list spares scans of the table
        app, journal = table.reader
        named = {"app": app, "journal": journal}
        keyed = engine_of(session, BEFORE_TABLE) is not None and bool(
            session.value(load("binlog", "has_before"), named)
        )
    found = columns(session, table.table)
    return MysqlStatements(table, exact_collation(session), inline, found, keyed=keyed)


def decoded(data: bytes | None) -> str | None:
    """Return a string that was selected as bytes, because drivers fail at invalid UTF-8."""
    return None if data is None else data.decode("utf-8", "surrogateescape")


class RowFetcher:
    """Executes statements that select `{columns}` or `{backfill_columns}`, and builds pages.

    The sort key starts with the row's `ordering`. For a row of the application's table that is
    NULL, and a second column may give the row's index in the sorted backfill.

    Args:
        make: the layout's row mapper.
    """

    def __init__(self, session: MysqlSession, make: RowMaker, statements: MysqlStatements) -> None:
        self.make = make
        self._session = session
        self._sql = statements

    def page(
        self,
        statement: str,
        params: Mapping[str, object],
        limits: PageLimits,
        make: RowMaker | None = None,
    ) -> tuple[Sequence[JournalRow], bool]:
        """Return the rows of a statement with a parameter ``limit``, and whether more follow."""
        while True:
            # One row more than a page shows whether more follow.
            found = self._session.rows(statement, {**params, "limit": limits.max_rows + 1})
            rows, used = self._take(found, make or self.make, limits)
            if len(rows) == used:  # else a row was deleted meanwhile
                return rows, used < len(found)

    def _take(
        self, found: Sequence[RawRow], make: RowMaker, limits: PageLimits
    ) -> tuple[Sequence[JournalRow], int]:
        inline = self._sql.inline_bytes
        raw = _inline_columns(found, inline) if found else None
        if raw and (page := take_columns(raw, make, limits)):
            return page, len(page)
        content: Content | None = None

        def raw_rows() -> Iterator[RawRow]:
            nonlocal content
            for row in found:
                pid, nr, payload, size, tags, time, kind, media, metadata = row[:SORT_KEY]
                texts = sum(map(len, filter(None, (tags, kind, media, metadata))))
                tags, kind, media = decoded(tags), decoded(kind), decoded(media)
                metadata = None if metadata == b"{}" else decoded(metadata)
                if size > inline or texts > inline:  # withheld, or truncated
                    payload, content = None, self._content(row, limits.event)
                    size, texts = content[:2] if content else (0, 0)
                elif payload is None:
                    content = Content(0, texts, None, tags, kind, media, metadata)
                size += texts + len(pid)
                yield (pid, nr, payload, size, tags, time, kind, media, metadata, *row[SORT_KEY:])

        return take_page(raw_rows(), make, lambda _: content, limits)

    def _content(self, raw: RawRow, limits: EventLimits) -> Content | None:
        ordering, *number = raw[SORT_KEY:]
        params: dict[str, Any]
        if ordering is not None:
            statement, params = self._sql.get("read", "content_by_id"), {"id": ordering}
        elif number:
            statement, params = self._sql.get("backfill", "content"), {"number": number[0]}
        else:
            pid, first = key_of(raw)
            statement, params = self._sql.for_entity("content_by_key", pid, first, first)
        params |= {"payload_limit": limits.payload_bytes, "text_limit": limits.metadata_bytes}
        found = self._session.rows(statement, params)
        if not found:
            return None
        payload_bytes, text_bytes, payload, *texts = found[0]
        return Content(int(payload_bytes), int(text_bytes), payload, *map(decoded, texts))


def _inline_columns(found: Sequence[RawRow], inline: int) -> list[Sequence[Any]] | None:
    """Return the columns of raw rows; None if a value was withheld or truncated."""
    raw: list[Sequence[Any]] = list(zip(*found, strict=True))
    text_bytes = [0] * len(found)
    for at in TEXTS:
        texts = {data: decoded(data) for data in set(raw[at])}
        if at == METADATA and b"{}" in texts:
            texts[b"{}"] = None
        if any(texts):
            text_bytes = list(
                map(add, text_bytes, [len(data or b"") for data in raw[at]], strict=True)
            )
        raw[at] = list(map(texts.get, raw[at]))
    if max(raw[SIZE]) > inline or max(text_bytes) > inline:
        return None
    raw[SIZE] = list(
        map(
            add,
            map(add, raw[SIZE], text_bytes, strict=True),
            map(len, raw[PERSISTENCE_ID]),
            strict=True,
        )
    )
    return raw
