"""`bridge cursors seal`: prepare a journal that is read from the WAL for the loss of its slot."""

from collections.abc import Collection
from contextlib import closing
from functools import partial

from bridge.admin.context import JournalContext
from bridge.config import Config
from bridge.core.model.cursor import Cursor
from bridge.core.model.positions import BackfillPosition, Position
from bridge.core.model.sharding import Shard
from bridge.core.relay.resharding import unfinished
from bridge.errors import OperatorError
from bridge.journals.ports.journal import PageLimits
from bridge.journals.ports.seal import Seal, Sealable
from bridge.journals.registry import open_journal, open_outbox
from bridge.kafka.client.brokers import brokers_of

__all__ = ["apply_seal", "seal_of"]

_PAGE = PageLimits(max_rows=1_000, max_bytes=8_388_608)


def seal_of(config: Config, journal: str) -> Seal | None:
    """Return a journal's seal, applied or not; None if the journal has no replication slot."""
    if (outbox := open_outbox(config, journal)) is None:
        return None
    with closing(outbox):
        return outbox.seal() if isinstance(outbox, Sealable) else None


def apply_seal(config: Config, journal: str, seal: Seal, accepted: Collection[str] = ()) -> None:
    """Seal a journal at its committed cursors.

    Args:
        accepted: see `Seal.apply`.

    Raises:
        FencedError: relays are running.
        OperatorError: the journal may have unpublished events, or a writer cannot be kept out.
        BridgeError: the database or the brokers cannot be read.
    """
    context = JournalContext(config, journal, brokers_of(config))
    context.require_no_running_relays()
    cursors = [stored.cursor for stored in context.cursors()]
    for cursor in cursors:
        if cursor.resharding is not None:
            raise unfinished(journal, cursor.resharding)
    if not cursors or len(cursors) < cursors[0].shards:
        raise OperatorError(
            f"journal {journal} has a shard without a cursor",
            "run `bridge relay --until-caught-up`, then this command again",
            code="command-refused",
        )
    seal.apply(cursors, partial(_end_without_events, context), accepted)


def _end_without_events(context: JournalContext, cursor: Cursor) -> Position:
    """Read on as the shard's relay would. A cursor without new events may be far from the end."""
    shard = Shard(cursor.shard, cursor.shards)
    with closing(open_journal(context.config, context.name, _PAGE, cursor.shard)) as reader:
        position = reader.attach(cursor).position
        while True:
            page = reader.read(position, settle=True)
            if any(shard.owns(row.persistence_id) for row in page.rows):
                raise OperatorError(
                    f"journal {context.name} has events that no relay has published",
                    "stop the writers, end a pause with `bridge resume`, and let the relays catch "
                    "up or run `bridge relay --until-caught-up`; then run this again",
                    code="command-refused",
                )
            if page.drained and not isinstance(position, BackfillPosition):
                return page.end
            position = page.end
