"""A journal table's description, and the names of the objects that are installed for it."""

from dataclasses import dataclass, replace
from functools import cached_property

from bridge.errors import ConfigError
from bridge.journals.shared.messages import require_default_name
from bridge.journals.shared.named_sql import named_statements
from bridge.journals.shared.rows.mapper import RowMaker, RowMapper
from bridge.journals.sqlite.db.column_sql import expressions, quoted
from bridge.journals.trigger.purged_keys import digested_names
from bridge.layouts import LAYOUTS, Layout

__all__ = ["INSERT_TRIGGER", "OUTBOX", "PURGED_TABLE", "STATE_TABLE", "SqliteTable", "quoted"]

OUTBOX = "bridge_outbox"
PURGED_TABLE = "bridge_purged"
STATE_TABLE = "bridge_state"
INSERT_TRIGGER = "bridge_outbox_copy"


@dataclass(frozen=True)
class SqliteTable:
    """A journal table in a SQLite file, and where its order comes from.

    Attributes:
        install: ``outbox`` for a third-party table, None for layout `bridge`.
        table: the table that the application writes to.
        columns: replaces the built-in layout `layout_name`; read `layout` instead.

    Raises:
        ConfigError: `install` or `table` does not fit the layout.
    """

    layout_name: str
    install: str | None
    table: str
    columns: Layout | None = None

    def __post_init__(self) -> None:
        if self.install == "columns":
            raise ConfigError(
                "install columns is not possible on SQLite: a column that orders rows must be its "
                "primary key",
                "use install outbox",
            )
        if self.layout.is_own != (self.install is None):
            raise ConfigError(
                f"install {self.install!r} does not fit layout {self.layout_name!r}",
                "a third-party table takes install outbox, layout bridge takes none",
            )
        require_default_name(self.layout, self.table)

    @cached_property
    def layout(self) -> Layout:
        """The table's columns."""
        found = self.columns or LAYOUTS[self.layout_name]
        # The rowid serves as the rising id, for which other databases need a column.
        return replace(found, id="rowid") if found.id and not found.is_own else found

    @property
    def read_table(self) -> str:
        """Name of the table that the relay reads; its `ordering` is the position."""
        return self.table if self.install is None else OUTBOX

    @property
    def row_maker(self) -> RowMaker:
        """The converter for raw rows of the reading statements."""
        return RowMapper(self.layout)

    def sql(self, file: str, name: str, **values: str) -> str:
        """Return a statement of this package with the journal's names and `values` filled in."""
        template = named_statements("bridge.journals.sqlite", file)[name]
        return template.format(**self._names, **values)

    @property
    def trigger(self) -> str:
        """The statement that creates the trigger."""
        parts = named_statements("bridge.journals.sqlite", "install")
        new = expressions(self.layout, "NEW")
        return parts["create_trigger"].format(journal_table=quoted(self.table), **new)

    @property
    def source(self) -> str:
        """The application's table with our column names; `raw_0`, … are its own key columns."""
        return self._source({})

    @property
    def source_with_rowid(self) -> str:
        """The same with a column `row_id`; not for a table WITHOUT ROWID."""
        return self._source({"row_id": "raw.rowid"})

    def indexed_source(self, *, with_rowid: bool = False) -> str:
        """Return the same with the key columns as they are, so that joins use their index.

        It needs `has_text_ids`. A row with an unusable key does not match its copy here.
        """
        pid, *_, number = self.layout.key
        native = {"persistence_id": pid, "sequence_nr": number}
        native |= {"row_id": "rowid"} if with_rowid else {}
        return self._source({name: f"raw.{quoted(column)}" for name, column in native.items()})

    @property
    def key(self) -> str:
        """The published id, as an expression of `persistence_id` and `sequence_nr`."""
        return self._names["key"]

    def _source(self, more: dict[str, str]) -> str:
        if self.layout.is_own:
            return quoted(self.table)
        found = expressions(self.layout, "raw")
        is_event, stand_in = found.pop("is_event"), found.pop("stand_in")
        pid, number = found["persistence_id"], found["sequence_nr"]
        usable = f"CASE WHEN {number} IS NOT NULL THEN {pid} END"
        found["persistence_id"] = f"coalesce({usable}, CAST({stand_in} AS BLOB))"
        found["sequence_nr"] = f"coalesce({number}, 0)"
        found |= {f"raw_{i}": f"raw.{quoted(n)}" for i, n in enumerate(self.layout.key)}
        selected = ", ".join(f"{sql} AS {quoted(name)}" for name, sql in (found | more).items())
        return f"(SELECT {selected} FROM {quoted(self.table)} AS raw WHERE {is_event})"

    @cached_property
    def _names(self) -> dict[str, str]:
        fragments = named_statements("bridge.journals.sqlite", "read")
        utf8 = fragments["utf8"].format
        key = fragments["key"].format(id_bytes=utf8(value="persistence_id"))
        digested = [f"CAST({quoted(name)} AS BLOB)" for name in digested_names(self.layout)]
        raw_key = [f"raw_{i}" for i in range(len(self.layout.key))]
        return {
            "journal": self.source,
            "journal_with_rowid": self.source_with_rowid,
            "journal_table": quoted(self.table),
            "read_table": quoted(self.read_table),
            "has_no_copy": fragments["has_no_copy"].format(read_table=quoted(self.read_table)),
            "digest": fragments["digest"].format(values=", ".join(digested)),
            "is_repeat": fragments["is_repeat"],
            "key": key,
            "key_bytes": utf8(value=key),
            "number": fragments["number"],
            "payload": utf8(value="payload"),
            "time": self.layout.time_alias,
            "content_type": self.layout.content_type_column or "NULL",
            "raw_key": ", ".join(raw_key),
            "same_raw_key": " AND ".join(f"journal.{name} IS backfill.{name}" for name in raw_key),
        }
