"""Detect rows that get into a journal without passing through its publication."""

from typing import Any, NamedTuple

from psycopg import sql

from bridge.errors import OperatorError, SetupError
from bridge.journals.ports.findings import Finding, error, refuse
from bridge.journals.postgres.wal.publication.undone_changes import report_undone_changes
from bridge.journals.postgres.wal.slot import WalDatabase, remedy

__all__ = ["TableWatch", "Tables", "partitions_entry", "tables_of"]


class Tables(NamedTuple):
    """The journal's table with its partitions and child tables; names are None if there is none.

    Attributes:
        unlogged: a member whose rows are not in the log.
        unpublished: a child table, other than a partition, that the publication lacks.
        generated: a column that the layout reads and the log lacks.
        version: changes whenever one of them is altered, renamed, attached or detached.
    """

    exists: bool
    unlogged: str | None
    unpublished: str | None
    generated: str | None
    version: str

    def problem(self, display_name: str) -> Finding | None:
        """Return why the WAL cannot deliver all events of these tables; None if it can."""
        if self.generated is not None:
            return error(
                f"{display_name}: column {self.generated} is generated, and the write-ahead log "
                "lacks it",
                "read the columns that it is computed from, or use `install: outbox`",
            )
        if self.unlogged is not None:
            return error(
                f"{display_name}: rows of {self.unlogged} are not in the write-ahead log",
                "ALTER TABLE … SET LOGGED, or detach it; then run `bridge init`, and "
                "`bridge cursors reanchor` if it holds events",
            )
        return None


def tables_of(database: WalDatabase) -> Tables:
    """Read the catalog; this takes no lock on the tables."""
    return Tables(*database.execute("tables").fetchall()[0])


def partitions_entry(database: WalDatabase) -> str:
    """Return the value for the key ``partitions`` that accepts the present ones with their rows."""
    return _entries(database.execute("partitions").fetchall())


def _entries(partitions: list[Any]) -> str:
    return ",".join(entry for entry, *_ in partitions)


class TableWatch:
    """Records in `bridge_state` that rows were missed, so that undoing the cause does not hide it.

    `look` then reports the slot as damaged, until `bridge init` lists a new backfill.
    """

    def __init__(self, database: WalDatabase) -> None:
        self._display_name = database.table.display_name
        self._database = database
        self._checked: str | None = None

    def check(self) -> None:
        """Check the tables, and record any rows that they have hidden.

        Raises:
            SetupError: the table is gone, or a column that is read is generated.
            OperatorError: a member is unlogged.
        """
        tables = tables_of(self._database)
        if not tables.exists:
            what = f"table {self._display_name} does not exist"
            raise SetupError(what, "rename it back", code="journal-unfit")
        if tables.generated:
            refuse([tables.problem(self._display_name)])
        if tables.unlogged:
            why = f"{tables.unlogged} was not logged, and needs ALTER TABLE SET LOGGED"
            self._note("lost", why)
            hint = remedy(self._database.slot_status(), tables.unlogged)
            raise OperatorError(f"journal {self._display_name}: {why}", hint, code="log-lost")
        if tables.unpublished:
            self._note("lost", f"its child table {tables.unpublished} is not in its publication")
        elif tables.version != self._checked:
            self._check_partitions()
            report_undone_changes(self._database)
            self._checked = tables.version

    def _check_partitions(self) -> None:
        """Rows that a table held when it was attached were never inserted into the journal."""
        partitions = self._database.execute("partitions").fetchall()
        for entry, is_new, name, bounds, attached, command, created_with in partitions:
            if not is_new:
                continue
            values = {"xmin": attached, "cmin": command, "created_with": created_with}
            earlier_rows = self._database.execute(
                "attached_with_rows",
                oid=sql.Literal(entry.partition(":")[0]),
                bounds=sql.SQL(bounds or "true"),
                **{key: sql.Literal(value) for key, value in values.items()},
            )
            if earlier_rows.fetchall():
                self._note("lost", f"partition {name} held rows when it was attached")
                return
        self._note("partitions", _entries(partitions))

    def _note(self, key: str, value: str) -> None:
        self._database.commit_state({key: value})
