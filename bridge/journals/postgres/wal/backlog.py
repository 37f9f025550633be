"""List the events that were committed after an LSN, for `status` and `verify`."""

from collections.abc import Iterator
from contextlib import closing
from functools import partial

from bridge.core.model.positions import Position, WalPosition
from bridge.journals.ports.journal import PageLimits
from bridge.journals.postgres.db.connection import connect, database_errors
from bridge.journals.postgres.db.durability import DurabilityBarrier
from bridge.journals.postgres.db.home import located
from bridge.journals.postgres.db.read_queries import ReadQueries
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.wal.decoding import Decoder
from bridge.journals.postgres.wal.reader import WalReader
from bridge.journals.postgres.wal.rows import LoggedKey, WalRowConverter
from bridge.journals.postgres.wal.schema_names import SchemaNames
from bridge.journals.postgres.wal.slot import require_retained, require_slot, slot_status
from bridge.journals.postgres.wal.stream import WalStream

__all__ = ["pending_rows"]

_BLOCK = PageLimits(max_rows=5_000, max_bytes=8_388_608)


def pending_rows(
    url: str, label: str, table: JournalTable, position: Position | None
) -> Iterator[list[LoggedKey]]:
    """Yield the keys of the events after a position, in blocks that may be empty.

    Args:
        position: None or a backfill position means all events after the backfill.

    Raises:
        OperatorError: some of that WAL is no longer available.
    """
    with (
        database_errors(f"reading the write-ahead log for journal {table.display_name}"),
        closing(connect(url, label)) as conn,
    ):
        table = located(conn, table)
        names, slot = require_slot(conn, table)
        start = position if isinstance(position, WalPosition) else WalPosition(slot.began)
        now = slot_status(conn, names)
        require_retained(table.display_name, slot, now, start)
        barrier = DurabilityBarrier(0)
        barrier.wait_for_current(conn)
        until = slot_status(conn, names).flushed
        messages = bool(table.message_prefix)
        open_stream = partial(WalStream, url, label, names.slot, messages=messages)
        schemas = SchemaNames(conn, names, open_stream)
        reader = WalReader(
            open_stream,
            Decoder(conn, table, names, _BLOCK.event, schemas=schemas),
            _BLOCK,
            lambda: barrier.wait_for_current(conn),
            keys_only=True,
        )
        events = WalRowConverter(conn, table, names, ReadQueries(table, _BLOCK), _BLOCK)
        with closing(reader):
            reader.begin(start, start.lsn)
            # If the slot advanced before it was copied, the server has skipped rows silently.
            require_retained(table.display_name, slot, slot_status(conn, names), start)
            reached = False
            while not reached:
                rows, _, reached = reader.read(until)
                yield events.keys(rows)
