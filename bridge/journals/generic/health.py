"""The health queries of a journal, in portable SQL."""

from collections.abc import Sequence

from sqlalchemy import func, select
from sqlalchemy.sql.elements import ColumnElement

from bridge.core.model.cursor import JournalIdentity
from bridge.core.model.positions import GapsPosition, Position
from bridge.journals.generic.pages import lookups
from bridge.journals.generic.session import GenericSession
from bridge.journals.generic.state import GenericState
from bridge.journals.generic.tables import BridgeTables
from bridge.journals.generic.values import as_text, size_of, unparsed
from bridge.journals.ports.health import JournalHealth, Lag
from bridge.journals.shared.messages import wrong_ordering
from bridge.journals.shared.restores.witness import Witness
from bridge.journals.shared.rows.mapper import distinct_tags
from bridge.layouts import BRIDGE

__all__ = ["GenericHealth"]

_MAX_TAG_BYTES = 65_536


class GenericHealth(JournalHealth):
    """A `JournalHealth` for `bridge_events`, over its own connection."""

    def __init__(self, app: str, name: str, url: str, tables: BridgeTables) -> None:
        self._url = url
        self._tables = tables
        self._witness = Witness(GenericState(self._tables, (app, name)))
        self._session: GenericSession | None = None

    def ping(self) -> None:
        with self._connected().transaction() as connection:
            connection.execute(select(1))

    def identity_problem(self, named: JournalIdentity) -> str | None:
        return self._witness.problem(self._connected(), named)

    def lag(self, position: Position | None, limit: int) -> Lag:
        if position is None:
            position = GapsPosition(0)
        if not isinstance(position, GapsPosition):
            raise wrong_ordering(self._tables.events.fullname, position)
        id_ = self._tables.events.c.ordering
        rows, times = 0, list[int]()
        for condition in (id_ > position.highest, *lookups(id_, position.missing)):
            if rows < limit:
                found = self._count(condition, limit - rows)
                rows += found[0]
                times += [time for time in found[1:] if isinstance(time, int)]
        return Lag(rows, rows >= limit, min(times, default=None), max(times, default=None))

    def tags(self, row_limit: int, tag_limit: int) -> Sequence[str]:
        events = self._tables.events.c
        dialect = self._connected().dialect
        newest = select(unparsed(events.tags, dialect)).order_by(events.ordering.desc())
        newest = newest.where(size_of(events.tags, dialect) <= _MAX_TAG_BYTES)
        with self._connected().transaction() as connection:
            lists = connection.execute(newest.limit(row_limit)).scalars().all()
        return distinct_tags(BRIDGE, map(as_text, lists), tag_limit)

    def close(self) -> None:
        if self._session is not None:
            self._session.close()
            self._session = None

    def _count(self, wanted: ColumnElement[bool], limit: int) -> tuple[int, int | None, int | None]:
        time = self._tables.events.c.timestamp_ms
        some = select(time.label("time")).where(wanted).limit(limit).subquery().c.time
        counted = select(func.count(), func.min(some), func.max(some)).select_from(some.table)
        with self._connected().transaction() as connection:
            rows, oldest, newest = connection.execute(counted).one()
        return rows, oldest, newest

    def _connected(self) -> GenericSession:
        if self._session is None:
            display_name = self._tables.events.fullname
            self._session = GenericSession(self._url, f"querying journal {display_name}")
        return self._session
