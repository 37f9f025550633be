"""A journal table's description, and the names of the objects that are installed for it."""

from dataclasses import dataclass

from bridge.errors import ConfigError
from bridge.journals.shared.row_mapper import RowMaker, row_maker
from bridge.layouts import THIRD_PARTY_LAYOUTS, Layout, TagTable

__all__ = [
    "BEFORE_TABLE",
    "INSERT_TRIGGER",
    "KEYS_TABLE",
    "OUTBOX",
    "PURGED_TABLE",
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
STATE_TABLE = "bridge_state"
TAGS_TABLE = "bridge_tags"
INSERT_TRIGGER = "bridge_outbox_copy"
TAG_TRIGGER = "bridge_tags_copy"

_EVENTS = "bridge_events"


@dataclass(frozen=True)
class MysqlTable:
    """A journal table in MySQL or MariaDB, and where its order comes from.

    Attributes:
        install: ``outbox`` for a third-party table, None for `bridge` or `binlog`.
        table: the table that the application writes to.
        reader: the (app, journal) that reads the binary log; None: rows are read by id.
        columns: the configured columns; None: those of the layout.

    Raises:
        ConfigError: `install` or `table` does not fit the layout.
    """

    layout: str
    install: str | None
    table: str
    reader: tuple[str, str] | None = None
    columns: Layout | None = None

    def __post_init__(self) -> None:
        if self.install != (None if self.is_own or self.reader else "outbox"):
            raise ConfigError(
                f"install {self.install!r} does not fit layout {self.layout!r} on MySQL",
                "a third-party table takes outbox; layout bridge and ordering binlog take none",
            )
        if self.layout == "bridge" and self.table != _EVENTS:
            raise ConfigError(
                f"layout bridge has its events in {_EVENTS}, not in {self.table!r}",
                "leave the table name out",
            )

    @property
    def is_own(self) -> bool:
        """Whether `init` creates the table; otherwise it belongs to the application."""
        return self.layout == "bridge"

    @property
    def time_column(self) -> str:
        """Name of the journal's column with an event's time."""
        return "timestamp_ms" if self.is_own else "timestamp"

    @property
    def shape(self) -> Layout | None:
        """The columns of a third-party table; None for `bridge_events`."""
        return self.columns or (None if self.is_own else THIRD_PARTY_LAYOUTS[self.layout])

    @property
    def tag_table(self) -> TagTable | None:
        """The layout's separate table of tags, if it has one."""
        return self.shape.tags if self.shape and isinstance(self.shape.tags, TagTable) else None

    @property
    def is_unnumbered(self) -> bool:
        """Whether events get their sequence numbers as they are copied."""
        return self.shape is not None and self.shape.sequence_nr is None

    @property
    def has_keys(self) -> bool:
        """Whether such events have an identity, under which `bridge_keys` lists their numbers."""
        return self.shape is not None and self.shape.identity is not None

    @property
    def triggers(self) -> dict[str, str]:
        """Bridge's triggers and their tables, in creation order.

        The tag trigger comes first, so that no event is copied without its tags.
        """
        if self.install is None:
            return {}
        tags = {TAG_TRIGGER: self.tag_table.table} if self.tag_table else {}
        return {**tags, INSERT_TRIGGER: self.table}

    @property
    def read_table(self) -> str:
        """Name of the table that the relay reads by its id column, `ordering`."""
        return self.table if self.install is None else OUTBOX

    @property
    def row_maker(self) -> RowMaker:
        """The converter for raw rows of the reading statements."""
        return row_maker(self.shape)


def quoted(name: str) -> str:
    """Quote an identifier for a statement that has parameters."""
    return "`" + name.replace("`", "``").replace("%", "%%") + "`"
