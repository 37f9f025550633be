"""A journal table's description, and the names of the objects that are installed for it."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Literal, NamedTuple

from bridge.errors import ConfigError
from bridge.journals.shared.messages import require_default_name
from bridge.journals.shared.own_schema import MAX_NAME_BYTES, own_schema_name
from bridge.layouts import LAYOUTS, Layout

__all__ = [
    "BEFORE_TABLE",
    "COLUMNS_INDEX",
    "COMMIT_TRIGGER",
    "FUNCTIONS",
    "INSERT_TRIGGER",
    "PURGED_TABLE",
    "QUEUE_TABLE",
    "STATE_TABLE",
    "UPDATE_TRIGGER",
    "Install",
    "JournalTable",
    "MemberGroup",
    "Relation",
    "require_valid",
]

Install = Literal["outbox", "columns"]

QUEUE_TABLE = "bridge_queue"
STATE_TABLE = "bridge_state"
BEFORE_TABLE = "bridge_before"
"""The events that existed before each reader started to read the WAL."""
PURGED_TABLE = "bridge_purged"
"""The events whose outbox rows were purged."""
INSERT_TRIGGER = {"outbox": "bridge_outbox_copy", "columns": "zzzz_bridge_columns"}
"""The insert trigger's name. Triggers fire in name order, and that of `columns` must be last."""
COMMIT_TRIGGER = "bridge_outbox_commit"
"""The trigger on the copy table that orders events without sequence numbers by their commits."""
UPDATE_TRIGGER = "zzzz_bridge_moving"
"""The trigger of `columns` that detects a row moving between partitions."""
FUNCTIONS: Mapping[Install | None, Mapping[str, str]] = {
    None: {},
    "outbox": {INSERT_TRIGGER["outbox"]: "bridge_outbox_copy"},
    "columns": {
        INSERT_TRIGGER["columns"]: "bridge_columns_assign",
        UPDATE_TRIGGER: "bridge_columns_keep",
    },
}
"""For each install, its triggers and their functions."""
COLUMNS_INDEX = "bridge_columns_position"

_DOLLAR_QUOTE = "$bridge$"


class MemberGroup(NamedTuple):
    """Tables of a pattern whose columns have the same types, so that one UNION can read them.

    Attributes:
        types: name and base type of each column that is read; ``text`` for enums and strings.
        tables: schema and name of each.
        ignores_id: the layout's `id` is no integer here, so the time orders the rows.
    """

    types: tuple[tuple[str, str], ...]
    tables: tuple[tuple[str, str], ...]
    ignores_id: bool = False


@dataclass(frozen=True)
class JournalTable:
    """A journal table in PostgreSQL, and where its order comes from.

    Attributes:
        install: how a third-party table gets its order; None for layout `bridge`, and for a table
            that is read by its own ids or from the WAL.
        schema: of the table.
        table: the table that the application writes to.
        by_id: rows are read by the ids in `ordering_column`, not by transaction snapshots.
        columns: replaces the built-in layout `layout_name`; read `layout` instead.
        reader: the (app, journal) that reads the WAL instead of the table.
        own_schema: the schema of bridge's objects; None if they are in the table's schema. Only
            the database knows it: see `home.located`.
        message_prefix: events are logical decoding messages, and there is no table.
        groups: the tables that fit the layout, if the names above are patterns. Only the database
            knows them.
        delete_after_ms: the age at which the relay deletes published rows; None: it deletes none.
        mark_sent: the relay sets the `sent` mark of published rows.

    Raises:
        ConfigError: `install` does not fit the layout, or a name is invalid.
    """

    layout_name: str
    install: Install | None
    schema: str
    table: str
    by_id: bool = False
    columns: Layout | None = None
    reader: tuple[str, str] | None = None
    own_schema: str | None = None
    message_prefix: str | None = None
    groups: tuple[MemberGroup, ...] = ()
    delete_after_ms: int | None = None
    mark_sent: bool = False

    def __post_init__(self) -> None:
        if self.layout.is_own:
            self._require_own()
        elif (self.install is None) != (self.by_id or self.reader is not None):
            raise ConfigError(
                f"install {self.install!r} does not fit layout {self.layout_name!r}",
                "use install outbox or columns, or install none with ordering gaps or wal",
            )
        elif self.by_id and not (self.layout.id and self.layout.id_at_insert):
            raise ConfigError(
                f"layout {self.layout_name} has no ids that ordering gaps could read by",
                "use install outbox",
            )
        elif self.install == "columns" and self.layout.sequence_nr is None:
            raise ConfigError(
                f"layout {self.layout_name} has no sequence numbers, which install columns needs",
                "use install outbox",
            )
        for name in (self.schema, self.table):
            require_valid(name)

    def _require_own(self) -> None:
        if self.install is not None:
            raise ConfigError(
                f"install {self.install!r} does not fit layout {self.layout_name!r}", "leave it out"
            )
        require_default_name(self.layout, self.table)

    @property
    def layout(self) -> Layout:
        """The table's columns."""
        return self.columns or LAYOUTS[self.layout_name]

    @property
    def is_changed(self) -> bool:
        """Whether the installation creates or changes more than `bridge_state`."""
        return self.layout.is_own or self.install is not None

    @property
    def untouched(self) -> bool:
        """Whether this is a third-party table that is read from the WAL, and so never altered."""
        return not self.layout.is_own and self.reader is not None

    @property
    def is_pattern(self) -> bool:
        """Whether `schema` and `table` are patterns for many tables."""
        return self.layout.has_many_tables

    @property
    def members(self) -> tuple[tuple[str, str], ...]:
        """Schema and name of each table in `groups`."""
        return tuple(member for group in self.groups for member in group.tables)

    @property
    def by_group(self) -> tuple[JournalTable, ...]:
        """The journal in parts whose columns each have one type."""
        return tuple(replace(self, groups=(group,)) for group in self.groups) or (self,)

    @property
    def rising_id(self) -> str | None:
        """The layout's `id`, unless it cannot order the rows of some table."""
        return None if any(group.ignores_id for group in self.groups) else self.layout.id

    @property
    def tables(self) -> tuple[tuple[str, str], ...]:
        """Schema and name of each table with events; none for messages."""
        if self.is_pattern or self.message_prefix:
            return self.members
        return ((self.schema, self.table),)

    @property
    def own_schema_name(self) -> str:
        """The name that `own_schema` has, or would have."""
        return own_schema_name(self.schema, self.table)

    @property
    def home(self) -> str:
        """The schema of bridge's objects."""
        return self.own_schema or self.schema

    @property
    def read_schema(self) -> str:
        """The schema of `read_table`."""
        return self.home if self.install == "outbox" else self.schema

    @property
    def sequence_schema(self) -> str:
        """The schema of `sequence`."""
        return self.home if self.install else self.schema

    @property
    def read_table(self) -> str:
        """Name of the table that the relay reads."""
        return "bridge_outbox" if self.install == "outbox" else self.table

    @property
    def txid_column(self) -> str:
        """Column of `read_table` with the inserting transaction (xid8)."""
        return "bridge_txid" if self.install == "columns" else "txid"

    @property
    def ordering_column(self) -> str:
        """Column of `read_table` that rises with each insert (bigint)."""
        return "bridge_ordering" if self.install == "columns" else "ordering"

    @property
    def id_column(self) -> str:
        """The name of `ordering_column` in the table itself, which a layout may choose."""
        own_id = self.layout.id if self.by_id else None
        return own_id or self.ordering_column

    @property
    def sequence(self) -> str:
        """Name of the sequence of `ordering_column`."""
        if self.install == "columns":
            return "bridge_columns_ordering_seq"
        return f"{self.read_table}_{self.id_column}_seq"

    @property
    def display_name(self) -> str:
        """The journal's name in messages."""
        if self.message_prefix:
            return f"messages {self.message_prefix}"
        return f"{self.schema}.{self.table}"


@dataclass(frozen=True)
class Relation:
    """A member of a partition tree; a plain table is a tree of one leaf.

    Attributes:
        parent: oid of the member that this one is a partition of; None for the root.
        leaf: True when the member holds rows itself.
        attached: True when its index is a partition of the index of `columns` already.
        invalid: True when a build of its index was interrupted and left an INVALID one.
        index: name of the index of `columns` on this member, in its schema.
    """

    oid: int
    schema: str
    name: str
    parent: int | None
    leaf: bool
    attached: bool
    invalid: bool
    index: str = COLUMNS_INDEX


def require_valid(name: str) -> None:
    """Raise `ConfigError` for a name that cannot be used in bridge's statements."""
    if not name or "\0" in name or len(name.encode()) > MAX_NAME_BYTES or _DOLLAR_QUOTE in name:
        raise ConfigError(
            f"{name!r} cannot be a table, schema or role name here",
            f"use 1 to {MAX_NAME_BYTES} bytes without NUL and without {_DOLLAR_QUOTE}",
        )
