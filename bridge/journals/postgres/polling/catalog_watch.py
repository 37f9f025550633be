"""Detect catalog changes that could hide rows, before a page moves the cursor past them."""

from collections.abc import Callable
from typing import Any, NamedTuple

from psycopg import sql

from bridge.errors import OperatorError, UnavailableError
from bridge.journals.postgres.db import catalog
from bridge.journals.postgres.db.catalog import Connection
from bridge.journals.postgres.db.table import PURGED_TABLE, STATE_TABLE, JournalTable
from bridge.journals.postgres.setup.inspect import inspect
from bridge.journals.postgres.setup.install_step import Names

__all__ = ["Capture", "CatalogWatch"]


_ATTEMPTS = 10
"""Attempts while the catalog keeps changing; after that the relay backs off and reconnects."""


class Capture(NamedTuple):
    """A cheap SQL expression, whose value changes when the table or a trigger is replaced."""

    expression: str
    value: str


class CatalogWatch:
    """Inspects a journal at the start, and again whenever its catalog entries have changed.

    Attributes:
        capture: as of the last inspection.

    Raises:
        SetupError: the journal cannot be read safely.
    """

    def __init__(self, conn: Connection, table: JournalTable) -> None:
        self._conn = conn
        self._table = table
        self._statement = b""
        self._version: tuple[Any, ...] = ()
        self.capture = Capture("", "")
        self._require_fit()
        self._inspect()
        self._origin = self._read_origin()

    def guarded[T](self, read: Callable[[], T]) -> T:
        """Return a result of `read` during which nothing changed; it may be called again.

        Raises:
            SetupError: the journal can no longer be read safely.
            OperatorError: it was repaired, but rows have been missed.
        """
        for _ in range(_ATTEMPTS):
            result = read()
            if self._current() == self._version:
                return result
            self._inspect()
            if self._read_origin() != self._origin:
                raise OperatorError(
                    f"journal {self._table.display_name} was swapped, or rows got past its trigger",
                    "run `bridge init` and then `bridge cursors reanchor`, which publishes what "
                    "the topics lack",
                    code="database-changed",
                )
        raise self._unsettled()

    def _inspect(self) -> None:
        """Inspect until the catalog is stable, since a concurrent `init` can give false results."""
        for _ in range(_ATTEMPTS):
            oids = self._oids()
            capture = Names(self._table).fill("record", "capture", oids=sql.Literal(oids))
            self._statement = _version_query(self._table, oids, capture).encode()
            before = self._current()
            found = inspect(self._conn, self._table)
            if (self._current(), self._oids()) == (before, oids):
                found.require_fit()
                self._version, self.capture = before, Capture(capture, before[1])
                return
        raise self._unsettled()

    def _require_fit(self) -> None:
        """Report the cause if the catalog version cannot even be queried."""
        state = catalog.relation(self._conn, self._table.home, STATE_TABLE)
        schema = catalog.schema(self._conn, self._table.home)
        readable = state and not catalog.missing_privileges(self._conn, state.oid, ["SELECT"])
        if not (readable and schema and schema.may_use):
            inspect(self._conn, self._table).require_fit()

    def _read_origin(self) -> tuple[object, ...]:
        *_, oid, reanchor = self._version
        return (reanchor,) if self._table.install else (reanchor, oid)

    def _oids(self) -> list[int]:
        journal = catalog.relation(self._conn, self._table.schema, self._table.table)
        return (
            [member.oid for member in catalog.members(self._conn, journal.oid)] if journal else []
        )

    def _current(self) -> tuple[Any, ...]:
        return tuple(self._conn.execute(self._statement, prepare=True).fetchall()[0])

    def _unsettled(self) -> UnavailableError:
        return UnavailableError(
            f"journal {self._table.display_name} is being altered",
            "reading resumes when the change has ended",
            code="database-unavailable",
        )


def _version_query(table: JournalTable, oids: list[int], capture: str) -> str:
    names = Names(table)
    ours = [table.read_table, PURGED_TABLE] if table.install == "outbox" else []
    others = [names.own(name) for name in ours]
    if tags := table.layout.tag_table:
        others.append(sql.Identifier(table.schema, tags.table))
    relations = sql.SQL(", ").join(
        sql.SQL("to_regclass({})").format(name.as_string(None)) for name in others
    )
    values = {"oid": sql.Literal(oids[0] if oids else 0), "oids": sql.Literal(oids)}
    if table.by_id:  # ordering gaps adapts to a changed sequence by itself
        values["sequence_name"] = sql.Literal(None)
    return names.fill("record", "version", relations=relations, capture=sql.SQL(capture), **values)
