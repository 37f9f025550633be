"""What is installed for which table, and what the objects of an installation are called."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Literal

from bridge.errors import ConfigError
from bridge.layouts import THIRD_PARTY_LAYOUTS, Layout

__all__ = [
    "BEFORE_TABLE",
    "COLUMNS_INDEX",
    "FUNCTIONS",
    "INSERT_TRIGGER",
    "PURGED_TABLE",
    "STATE_TABLE",
    "UPDATE_TRIGGER",
    "Install",
    "JournalTable",
    "Relation",
]

Install = Literal["outbox", "columns"]

STATE_TABLE = "bridge_state"
BEFORE_TABLE = "bridge_before"
"""Which events were there before the write-ahead log was read, for each of its readers."""
PURGED_TABLE = "bridge_purged"
"""Which events had a row in the outbox that is purged."""
INSERT_TRIGGER = {"outbox": "bridge_outbox_copy", "columns": "zzzz_bridge_columns"}
"""Trigger that sees each insert; the BEFORE trigger of `columns` must be the last by name."""
UPDATE_TRIGGER = "zzzz_bridge_moving"
"""Trigger of `columns` that recognises a row which is moved between partitions."""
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

_MAX_NAME_BYTES = 63
_DOLLAR_QUOTE = "$bridge$"


@dataclass(frozen=True)
class JournalTable:
    """A journal table in PostgreSQL and how bridge gets at its order.

    Attributes:
        layout: name of the table's layout.
        install: how somebody else's table gets its order; None for layout `bridge`, and for a table
            that is read by its own ids or from the log.
        schema: schema of the table and of everything that bridge adds.
        table: the journal itself, the table that applications write to.
        by_id: rows are told by the ids in `ordering_column`, not by transactions and snapshots.
        columns: what the configuration says of them; None: as the layout has them.
        reader: app and journal that read the server's write-ahead log instead of the table.

    Raises:
        ConfigError: `install` does not belong to the layout, or a name is impossible.
    """

    layout: str
    install: Install | None
    schema: str
    table: str
    by_id: bool = False
    columns: Layout | None = None
    reader: tuple[str, str] | None = None

    def __post_init__(self) -> None:
        if self.shape is None:
            self._require_own()
        elif (self.install is None) != (self.by_id or self.reader is not None):
            raise ConfigError(
                f"install {self.install!r} does not fit layout {self.layout!r}",
                "somebody else's table takes install outbox or columns; ordering gaps or wal, none",
            )
        elif self.by_id and not (self.shape.id and self.shape.id_at_insert):
            raise ConfigError(
                f"layout {self.layout} has no ids that ordering gaps could read by",
                "use install outbox",
            )
        elif self.install == "columns" and self.shape.sequence_nr is None:
            raise ConfigError(
                f"layout {self.layout} has no numbers, which install columns needs",
                "use install outbox",
            )
        for name in (self.schema, self.table):
            _require_possible(name)

    def _require_own(self) -> None:
        if self.install is not None:
            raise ConfigError(
                f"install {self.install!r} does not fit layout {self.layout!r}", "leave it out"
            )
        if self.table != "bridge_events":
            raise ConfigError(
                f"layout bridge has its events in bridge_events, not in {self.table!r}",
                "leave the table name out",
            )

    @property
    def shape(self) -> Layout | None:
        """The columns of somebody else's table; None for our own."""
        return self.columns or (
            None if self.layout == "bridge" else THIRD_PARTY_LAYOUTS[self.layout]
        )

    @property
    def is_changed(self) -> bool:
        """Whether an installation makes or changes more than `bridge_state`."""
        return self.shape is None or self.install is not None

    @property
    def untouched(self) -> bool:
        """Whether the table is somebody else's, and all that is read of it is in the log."""
        return self.shape is not None and self.reader is not None

    @property
    def read_table(self) -> str:
        """Name of the table that the relay reads, in `schema`."""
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
        """What `ordering_column` is called in the table itself: its owner may name it otherwise."""
        own_id = self.shape.id if self.by_id and self.shape else None
        return own_id or self.ordering_column

    @property
    def sequence(self) -> str:
        """Name of the sequence behind `ordering_column`, in `schema`."""
        if self.install == "columns":
            return "bridge_columns_ordering_seq"
        return f"{self.read_table}_{self.id_column}_seq"

    @property
    def shown(self) -> str:
        """The journal as errors name it."""
        return f"{self.schema}.{self.table}"


@dataclass(frozen=True)
class Relation:
    """A member of a partition tree; a plain table is a tree of one leaf.

    Attributes:
        parent: oid of the member that this one is a partition of; None for the root.
        leaf: True when the member holds rows itself.
        attached: True when its index is a partition of the index of `columns` already.
        invalid: True when a build of its index was cut off and has left an INVALID one.
    """

    oid: int
    schema: str
    name: str
    parent: int | None
    leaf: bool
    attached: bool
    invalid: bool

    @property
    def index(self) -> str:
        """Name of the index of `columns` on this member, in its schema."""
        return COLUMNS_INDEX if self.parent is None else f"{COLUMNS_INDEX}_{self.oid}"


def _require_possible(name: str) -> None:
    if not name or "\0" in name or len(name.encode()) > _MAX_NAME_BYTES or _DOLLAR_QUOTE in name:
        raise ConfigError(
            f"{name!r} cannot be a table or schema name here",
            f"use 1 to {_MAX_NAME_BYTES} bytes without NUL and without {_DOLLAR_QUOTE}",
        )
