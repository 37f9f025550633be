"""List the events that were committed after an LSN, for commands."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from dataclasses import replace
from functools import partial

from bridge.core.model.limits import EventLimits
from bridge.core.model.positions import Position, WalPosition
from bridge.journals.ports.journal import PageLimits
from bridge.journals.postgres.db.connection import connect, database_errors
from bridge.journals.postgres.db.durability import DurabilityBarrier
from bridge.journals.postgres.db.home import located
from bridge.journals.postgres.db.read_queries import ReadQueries
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.wal.slot import reader_of, require_retained, require_slot
from bridge.journals.postgres.wal.stream.connection import WalStream
from bridge.journals.postgres.wal.stream.conversion import LoggedKey, WalRowConverter
from bridge.journals.postgres.wal.stream.decoding import Decoder
from bridge.journals.postgres.wal.stream.reader import WalReader
from bridge.journals.postgres.wal.stream.rows import WalRow
from bridge.journals.postgres.wal.stream.schema_names import SchemaNames
from bridge.journals.shared.restores.witness import mismatch

__all__ = ["pending_digests", "pending_rows"]

_BLOCK = PageLimits(max_rows=5_000, max_bytes=8_388_608)
_WHOLE_VALUES = replace(_BLOCK, event=EventLimits(payload_bytes=2**32, metadata_bytes=2**32))
_ASK_CHECK = "run `bridge check --connect`, which names the cause and the remedy"


def pending_rows(
    url: str, label: str, table: JournalTable, position: Position | None, before: int | None = None
) -> Iterator[list[LoggedKey]]:
    """Yield the keys of the events after a position, in blocks that may be empty.

    Args:
        position: None or a backfill position means all events after the backfill.
        before: read up to this LSN whatever the slot has, even if it lacks rows.

    Raises:
        OperatorError: some of that WAL is no longer available, or the WAL ends before it.
    """
    return _pending(url, label, table, position, WalRowConverter.keys, _BLOCK, before)


def pending_digests(
    url: str, table: JournalTable, position: Position, before: int | None = None
) -> Iterator[list[str]]:
    """Do as `pending_rows`, but yield the digests of events without sequence numbers."""
    digests = WalRowConverter.digests
    return _pending(url, "bridge install", table, position, digests, _WHOLE_VALUES, before)


def _pending[T](
    url: str,
    label: str,
    table: JournalTable,
    position: Position | None,
    convert: Callable[[WalRowConverter, Sequence[WalRow]], T],
    limits: PageLimits,
    before: int | None,
) -> Iterator[T]:
    with (
        database_errors(f"reading the write-ahead log for journal {table.display_name}"),
        closing(connect(url, label)) as conn,
    ):
        table = located(conn, table)
        database, slot = require_slot(conn, table)
        start = position if isinstance(position, WalPosition) else WalPosition(slot.began)
        if before is None:
            require_retained(table.display_name, slot, database.slot_status(), start)
        barrier = DurabilityBarrier(0)
        barrier.wait_for_current(conn)
        until = database.slot_status().flushed
        if start.lsn > until:  # the reader would wait until the server has written that much
            raise mismatch(
                reader_of(table), f"its log ends before the cursor's {start}", _ASK_CHECK
            )
        messages = bool(table.message_prefix)
        open_stream = partial(WalStream, url, label, database.slot, messages=messages)
        schemas = SchemaNames(database, open_stream)
        reader = WalReader(
            open_stream,
            Decoder(database, limits.event, schemas=schemas),
            limits,
            lambda: barrier.wait_for_current(conn),
            keys_only=limits is _BLOCK,
        )
        events = WalRowConverter(database, ReadQueries(table, limits), limits)
        with closing(reader):
            reader.begin(start, start.lsn)
            # If the slot advanced before it was copied, the server has skipped rows silently.
            if before is None:
                require_retained(table.display_name, slot, database.slot_status(), start)
            reached = False
            while not reached:
                rows, _, reached = reader.read(until)
                yield convert(
                    events, [row for row in rows if not before or row.sort_key[0] < before]
                )
