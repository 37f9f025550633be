"""A journal's replication slot: its record from creation time, and checks that it is intact.

It retains the WAL for all readers of one app's journal. Readers stream from temporary copies.
"""

import hashlib
import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from psycopg import Connection, Cursor, errors, sql
from psycopg.rows import class_row

from bridge.core.model.positions import Position, WalPosition
from bridge.drivers.failures import outage
from bridge.errors import OperatorError, SetupError
from bridge.journals.log.numbering import NUMBERING_KEY, Numbering
from bridge.journals.ports.seal import SealedError
from bridge.journals.ports.state import JsonStateValue
from bridge.journals.postgres.db import catalog
from bridge.journals.postgres.db.durability import lsn_text
from bridge.journals.postgres.db.statements import compose, load
from bridge.journals.postgres.db.table import BEFORE_TABLE, STATE_TABLE, JournalTable
from bridge.journals.postgres.db.table_expressions import journal_source
from bridge.journals.shared.restores.witness import IF_LOG_GAP
from bridge.layouts import BRIDGE_COLUMNS
from bridge.layouts.references import SCHEMA, TABLE

__all__ = [
    "PUBLICATION_KEY",
    "SEALED_HINT",
    "SEALED_KEY",
    "Slot",
    "SlotStatus",
    "WalDatabase",
    "damage",
    "read_columns",
    "remedy",
    "require_retained",
    "require_slot",
    "require_undamaged",
    "slot_name",
]

_FILE = "wal"
_OWN_XMIN = re.compile(r"((?:^|,)\d+):\d+")  # the second field of each entry in `Slot.publication`
_RECREATE = (
    "run `bridge init`, which keeps a slot that can be read, and then `bridge cursors reanchor`, "
    "which publishes the events that the table or the slot still has. If a row in the slot cannot "
    "be decoded, as after DROP PUBLICATION, this gives up the slot's events of deleted rows. "
    + IF_LOG_GAP
)
PUBLICATION_KEY = "publication_version"
SEALED_KEY = "sealed"
SEALED_HINT = (
    "run `pg_upgrade` first. On the new server run `bridge init` and `bridge cursors reanchor "
    "--same-history`, which ends the seal; on the old one they call the upgrade off"
)
_OTHER_NUMBERING = "its slot is for another `sequence_nr`: run `bridge uninstall` and `bridge init`"


@dataclass(frozen=True, slots=True)
class Slot(JsonStateValue):
    """A slot as it was created. The field names are a stored format.

    Attributes:
        name: of the slot and of its publication.
        began: its first LSN; `bridge_before` lists the events that were committed earlier.
        publication: identifies the publication and its tables.
    """

    name: str
    began: int
    publication: str


@dataclass(frozen=True, slots=True)
class SlotStatus:
    """The current state of a slot, in LSNs and bytes.

    Attributes:
        flushed: the server's flush LSN.
        kept: the slot's `wal_status`; None if the slot does not exist.
        confirmed: transactions committed before this LSN can no longer be read.
        retained: the WAL that the slot retains.
        left: how much more may be written before the server invalidates it; None: no limit.
        version: the publication's ``oid/owner:xmin``; None if its options leave out rows.
        seen_version: the last one that `bridge init` or a relay has accepted.
        replaced: a table other than the published one has the journal's name.
        lost: why a relay has missed rows; see `TableWatch`.
        idled_out: the server has invalidated the slot after `idle_limit_s`.
        idle_limit_s: `idle_replication_slot_timeout`; 0 for none.
        failover: whether standbys may synchronize the slot; None before PostgreSQL 17.
        active: a client is using it.
        is_sealed: `bridge cursors seal` has dropped it.
        has_synchronous: the server names synchronous standbys.
    """

    flushed: int
    kept: str | None
    confirmed: int | None
    retained: int | None
    left: int | None
    publication: str | None
    version: str | None
    seen_version: str | None
    replaced: bool
    lost: str | None
    idled_out: bool
    idle_limit_s: float
    failover: bool | None
    active: bool | None
    is_sealed: bool = False
    has_synchronous: bool = False


class WalDatabase:
    """Runs the statements of `wal.sql` on one connection, for one journal and its reader.

    Attributes:
        slot: name of the slot and of its publication.
        seal: name of the constraint of `WalSeal`, or of the schema of a `Lockout`.
    """

    def __init__(self, conn: Connection[Any], table: JournalTable, slot: str | None = None) -> None:
        self.conn = conn
        self.table = table
        slot = slot or slot_name(conn, table)
        self.slot = slot
        app, journal = reader_of(table)
        self.seal = f"bridge_sealed_{hashlib.sha256(f'{app}/{journal}'.encode()).hexdigest()[:12]}"
        before = sql.Identifier(table.home, BEFORE_TABLE)
        read = sql.Identifier(table.schema, table.table)
        self._values: dict[str, sql.Composable] = {
            "app": sql.Literal(app),
            "journal": sql.Literal(journal),
            "before": before,
            "before_text": sql.Literal(before.as_string(None)),
            "state": sql.Identifier(table.home, STATE_TABLE),
            "table": read,
            "source": journal_source(table),
            "published": _published(table),
            "table_text": sql.Literal(read.as_string(None)),
            "slot_id": sql.Identifier(slot),
            "temporary_id": sql.Identifier(f"{slot}_t"),
            "slot": sql.Literal(slot),
            "seal_id": sql.Identifier(self.seal),
            "seal": sql.Literal(self.seal),
            "read_columns": sql.Literal(list(read_columns(table))),
        }
        for part in ("tree", "members", "version"):
            self._values[part] = sql.SQL(compose(_FILE, part, **self._values))
        self._composed: dict[str, str] = {}

    def fill(self, file: str, name: str, **more: sql.Composable) -> str:
        """Return a statement of any file with the journal's names filled in."""
        return compose(file, name, **{**self._values, **more})

    def statement(self, name: str, **more: sql.Composable) -> str:
        if more:
            return self.fill(_FILE, name, **more)
        if name not in self._composed:  # some run at every poll
            self._composed[name] = compose(_FILE, name, **self._values)
        return self._composed[name]

    def execute(self, name: str, **more: sql.Composable) -> Cursor[Any]:
        return self.conn.execute(self.statement(name, **more).encode())

    def on_trees(self, name: str, oids: Iterable[int], **more: sql.Composable) -> Cursor[Any]:
        """Execute a statement about these tables, with their partitions and child tables."""
        trees = self.statement("trees", oids=sql.Literal(f"{{{','.join(map(str, oids))}}}"))
        return self.execute(name, trees=sql.SQL(trees), **more)

    def recorded_slot(self) -> Slot | None:
        """Return the record of the reader's slot; None if none was created."""
        text = self.read_state("slot")
        return None if text is None else Slot.parse(text)

    def installed_slot(self) -> Slot | None:
        """Do as `recorded_slot`, in a database that may lack `bridge_state`."""
        has_state = catalog.relation(self.conn, self.table.home, STATE_TABLE)
        return self.recorded_slot() if has_state else None

    def read_state(self, key: str) -> str | None:
        """Return a value of the journal's reader in `bridge_state`."""
        row = self.execute("noted", key=sql.Literal(key)).fetchone()
        return None if row is None else str(row[0])

    def state(self) -> dict[str, str]:
        """Return all values of the journal's reader in `bridge_state`."""
        return dict(self.execute("all_noted").fetchall())

    def write_state(self, key: str, value: str) -> None:
        """Store a value of the journal's reader in `bridge_state`."""
        self.execute("note", key=sql.Literal(key), value=sql.Literal(value))

    def commit_state(self, values: Mapping[str, str]) -> None:
        """Store values in a transaction of their own, which does not wait for standbys."""
        with self.conn.transaction():
            self.conn.execute("SET LOCAL synchronous_commit = local")
            for key, value in values.items():
                self.write_state(key, value)

    def numbering(self) -> Numbering | None:
        """Return the start of the reader's sequence numbers; None if its events have their own."""
        text = self.read_state(NUMBERING_KEY)
        return None if text is None else Numbering.parse(text)

    def slot_status(self) -> SlotStatus:
        """Query the current state of the slot and its publication."""
        with self.conn.cursor(row_factory=class_row(SlotStatus)) as cursor:
            found = cursor.execute(self.statement("look").encode(), prepare=True).fetchone()
        if found is None:
            raise outage("PostgreSQL returned no slot state", "try again")
        return found

    def keep_alive(self) -> None:
        """Use the slot without moving it, which restarts `idle_replication_slot_timeout`."""
        # Another relay may be using it, or have moved it just now.
        with suppress(errors.ObjectInUse, errors.ObjectNotInPrerequisiteState):
            self.execute("keep_alive")


def read_columns(table: JournalTable) -> tuple[str, ...]:
    """Return the columns of the journal that are taken from the log."""
    if table.layout.is_own:
        return (*BRIDGE_COLUMNS, table.txid_column, table.ordering_column)
    names = (*table.layout.names, table.layout.binary_payload)
    return (*dict.fromkeys(filter(None, names)), *((SCHEMA, TABLE) if table.is_pattern else ()))


def _published(table: JournalTable) -> sql.Composable:
    """Return the publication's tables. A list would lack the first rows of a new table."""
    if table.is_pattern or table.message_prefix:
        return sql.SQL("FOR ALL TABLES" if table.is_pattern else "")
    return sql.SQL("FOR TABLE {}").format(sql.Identifier(table.schema, table.table))


def reader_of(table: JournalTable) -> tuple[str, str]:
    """Return the (app, journal) that reads this table from the WAL."""
    if table.reader is None:
        raise ValueError(f"{table.display_name} is not read from the log")
    return table.reader


def slot_name(conn: Connection[Any], table: JournalTable) -> str:
    """Return the slot's name in this database: at most 63 characters, none of them special."""
    app, journal = reader_of(table)
    row = conn.execute(load(_FILE)["names"]).fetchone()
    if row is None:
        raise outage("PostgreSQL returned no database name", "try again")
    unique = hashlib.sha256(f"{app}/{journal}/{row[0]}".encode()).hexdigest()[:12]
    return f"bridge_{f'{app}_{journal}'.replace('-', '_')[:40]}_{unique}"


def damage(slot: Slot, now: SlotStatus) -> str | None:
    """Return why the slot cannot deliver all rows written since its creation; None if it can."""
    if now.is_sealed:
        return "it is sealed for an upgrade, and so has no replication slot"
    if now.kept is None:
        return (
            f"its replication slot {slot.name} is gone: it was dropped, or this server has "
            "replaced another one without a copy of the slot"
        )
    if now.idled_out:
        return (
            f"the server has invalidated its replication slot {slot.name}, because no relay ran "
            "for longer than idle_replication_slot_timeout"
        )
    if now.kept == "lost":
        return (
            f"the server has dropped write-ahead log that its replication slot {slot.name} still "
            "needed (max_slot_wal_keep_size)"
        )
    if _is_publication_changed(slot, now):
        return f"its publication {slot.name} was changed or dropped, and may have left out rows"
    if now.replaced:
        return f"another table has taken its name, and is not in its publication {slot.name}"
    return now.lost and f"rows may have got past the write-ahead log: {now.lost}"


def _is_publication_changed(slot: Slot, now: SlotStatus) -> bool:
    """Ignore a new xmin that comes with a new owner, as from REASSIGN OWNED."""
    if now.version is None or now.publication is None:
        return True
    owner, seen = now.version.partition(":")[0], now.seen_version or ""
    before, after = (
        _OWN_XMIN.sub(r"\1", publication) for publication in (slot.publication, now.publication)
    )
    return before != after or (seen.startswith(f"{owner}:") and seen != now.version)


def remedy(now: SlotStatus, unlogged: str | None = None) -> str:
    """Return the hint for a slot's `damage`, given a member table that is still `unlogged`."""
    first = f"make {unlogged} a logged table; " if unlogged else ""
    return SEALED_HINT if now.is_sealed else first + _RECREATE


def require_undamaged(display_name: str, slot: Slot, now: SlotStatus) -> None:
    """Raise `OperatorError` if `damage` finds a problem."""
    if (why := damage(slot, now)) is not None:
        error = SealedError if now.is_sealed else OperatorError
        raise error(f"journal {display_name}: {why}", remedy(now), code="log-lost")


def require_retained(display_name: str, slot: Slot, now: SlotStatus, position: Position) -> None:
    """Raise `OperatorError` unless all WAL after a position can be read."""
    require_undamaged(display_name, slot, now)
    needed = position.lsn if isinstance(position, WalPosition) else slot.began
    if (now.confirmed or 0) > needed:
        raise OperatorError(
            f"journal {display_name}: its replication slot begins at "
            f"{lsn_text(now.confirmed or 0)}, after the cursor's {position}: it was recreated, or "
            "advanced by another client",
            _RECREATE,
            code="log-lost",
        )


def require_slot(conn: Connection[Any], table: JournalTable) -> tuple[WalDatabase, Slot]:
    """Return the reader's slot; raise `SetupError` if none was created."""
    database = WalDatabase(conn, table)
    slot = database.recorded_slot()
    if slot is None or (database.numbering() is not None) != (table.layout.sequence_nr is None):
        raise SetupError(
            f"journal {table.display_name} has no replication slot yet",
            "run `bridge init`" if slot is None else _OTHER_NUMBERING,
            code="journal-unfit",
        )
    return database, slot
