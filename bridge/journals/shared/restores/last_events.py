"""Compare the digests in a cursor with the journal; see `bridge.core.model.restore_digests`."""

from collections.abc import Callable
from functools import partial

from bridge.core.model.cursor import Cursor
from bridge.core.model.restore_digests import sign_of_restore
from bridge.core.model.rows import JournalRow, RowKey
from bridge.core.model.sharding import Shard
from bridge.core.relay.effects import Attached
from bridge.journals.ports.journal import JournalReader
from bridge.journals.shared.restores.witness import mismatch
from bridge.journals.trigger.purged_keys import PurgedKey
from bridge.records.parked_codec import ParkedLedger

__all__ = ["require_last_events"]


def require_last_events(
    journal: JournalReader, cursor: Cursor, attached: Attached, parked: Callable[[], ParkedLedger]
) -> None:
    """Raise `OperatorError` if a journal, just attached with `cursor`, has lost its last events."""

    def last_key() -> RowKey | None:
        # The copies of parked events survive the purge of later ones.
        owns, ledger = Shard(cursor.shard, cursor.shards).owns, parked()
        own = (key for key in reversed(attached.recent) if owns(key.persistence_id))
        waiting = {entity.persistence_id for entity in ledger.entities.values()}
        return next((k for k in own if k[0] not in waiting and k not in ledger.discarded), None)

    sign = sign_of_restore(cursor, last_key, partial(_read, journal))
    if sign and not _was_purged(cursor, attached):
        causes = "the database was restored, or the application has changed published events"
        raise mismatch((cursor.app, cursor.journal), f"{sign}: {causes}")


def _was_purged(cursor: Cursor, attached: Attached) -> bool:
    """Return whether the database has purged the last published event, and so once held it.

    Its row, which the application may have changed or deleted since, then proves nothing.
    """
    events = cursor.last_events.events if cursor.last_events else ()
    last = [RowKey(*event[:2]) for event in events if event.digest is not None][-1:]
    return any(isinstance(key, PurgedKey) and key in last for key in attached.recent)


def _read(journal: JournalReader, persistence_id: str, sequence_nr: int) -> JournalRow | None:
    rows, _ = journal.read_entity(persistence_id, sequence_nr, sequence_nr)
    # A column that ignores case also finds other entities' events.
    return next((row for row in rows if row.persistence_id == persistence_id), None)
