"""A journal table's description, and the names of the objects that are installed for it."""

from dataclasses import dataclass, replace

from bridge.errors import ConfigError
from bridge.journals.shared.messages import require_default_name
from bridge.journals.shared.rows.mapper import RowMaker, RowMapper
from bridge.layouts import BRIDGE, LAYOUTS, Layout, TagColumn

__all__ = [
    "BEFORE_TABLE",
    "INSERT_TRIGGER",
    "KEYS_TABLE",
    "OUTBOX",
    "PURGED_TABLE",
    "QUEUE_TABLE",
    "STATE_TABLE",
    "TAGS_TABLE",
    "TAG_TRIGGER",
    "MysqlTable",
    "quoted",
]

OUTBOX = "bridge_outbox"
BEFORE_TABLE = "bridge_before"
KEYS_TABLE = "bridge_keys"
PURGED_TABLE = "bridge_purged"
QUEUE_TABLE = "bridge_queue"
STATE_TABLE = "bridge_state"
TAGS_TABLE = "bridge_tags"
INSERT_TRIGGER = "bridge_outbox_copy"
TAG_TRIGGER = "bridge_tags_copy"


_OWN = replace(BRIDGE, tags=TagColumn("tags", "json"))
"""MySQL has no arrays."""


@dataclass(frozen=True)
class MysqlTable:
    """A journal table in MySQL or MariaDB, and where its order comes from.

    Attributes:
        install: ``outbox`` for a third-party table, None for `bridge` or `binlog`.
        table: the table that the application writes to.
        reader: the (app, journal) that reads the binary log; None: rows are read by id.
        columns: replaces the built-in layout `layout_name`; read `layout` instead.
        delete_after_ms: the age at which the relay deletes published rows; None: it deletes none.
        mark_sent: the relay sets the `sent` mark of published rows.

    Raises:
        ConfigError: `install` or `table` does not fit the layout.
    """

    layout_name: str
    install: str | None
    table: str
    reader: tuple[str, str] | None = None
    columns: Layout | None = None
    delete_after_ms: int | None = None
    mark_sent: bool = False

    @property
    def cleans_up(self) -> bool:
        """Whether the relay deletes or marks the rows that it has published."""
        return self.delete_after_ms is not None or self.mark_sent

    def __post_init__(self) -> None:
        if self.install != (None if self.layout.is_own or self.reader else "outbox"):
            raise ConfigError(
                f"install {self.install!r} does not fit layout {self.layout_name!r} on MySQL",
                "a third-party table takes outbox; layout bridge and ordering binlog take none",
            )
        require_default_name(self.layout, self.table)

    @property
    def layout(self) -> Layout:
        """The table's columns."""
        found = self.columns or LAYOUTS[self.layout_name]
        return _OWN if found.is_own else found

    @property
    def is_unnumbered(self) -> bool:
        """Whether events get their sequence numbers as they are copied or read."""
        return self.layout.sequence_nr is None

    @property
    def has_keys(self) -> bool:
        """Whether the trigger's events have an identity, under which `bridge_keys` lists them."""
        return self.layout.identity is not None and self.reader is None

    @property
    def triggers(self) -> dict[str, str]:
        """Bridge's triggers and their tables, in creation order.

        The tag trigger comes first, so that no event is copied without its tags.
        """
        if self.install is None:
            return {}
        tags = {TAG_TRIGGER: self.layout.tag_table.table} if self.layout.tag_table else {}
        return {**tags, INSERT_TRIGGER: self.table}

    @property
    def read_table(self) -> str:
        """Name of the table that the relay reads by its id column, `ordering`."""
        return self.table if self.install is None else OUTBOX

    @property
    def row_maker(self) -> RowMaker:
        """The converter for raw rows of the reading statements."""
        return RowMapper(self.layout)


def quoted(name: str) -> str:
    """Quote an identifier for a statement that has parameters."""
    return "`" + name.replace("`", "``").replace("%", "%%") + "`"
