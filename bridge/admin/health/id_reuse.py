"""Detect reused ids, and a restore that lost only seconds. The lag shows neither."""

from contextlib import closing

from bridge.admin.context import JournalContext
from bridge.core.model.cursor import Cursor
from bridge.core.model.positions import GapsPosition, SequencePosition, WindowPosition
from bridge.core.model.restore_digests import is_witnessed
from bridge.errors import OperatorError, SetupError
from bridge.journals.ports.health import JournalHealth
from bridge.journals.shared.restores.last_events import require_last_events
from bridge.kafka.factory import parked_store

__all__ = ["id_reuse_problem"]


def id_reuse_problem(
    context: JournalContext, health: JournalHealth, cursor: Cursor
) -> OperatorError | None:
    """Return the error with which a relay would refuse to resume from `cursor`. Writes nothing.

    This attaches as a relay does. If attaching fails, for example for a missing privilege, it
    returns None; the inspection of the database reports that.
    """
    by_id = isinstance(cursor.position, GapsPosition | SequencePosition)
    # Attaching to a WAL or binlog would open a replication connection, so leave it to the relay.
    if not (by_id or (isinstance(cursor.position, WindowPosition) and not is_witnessed(cursor))):
        return None
    parked = parked_store(context.config, context.name, cursor.shard)
    with closing(context.open_probe()) as reader:
        try:
            require_last_events(reader, cursor, reader.attach(cursor), parked.follow)
        except SetupError:
            return None
        except OperatorError as e:
            # A running relay may have replaced the witness since the cursor was read.
            return e if health.identity_problem(cursor.identity) is None else None
    return None
