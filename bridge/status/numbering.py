"""Detect reused ids and a restore by a few seconds, of which the lag shows nothing."""

from contextlib import closing

from bridge.config import Config
from bridge.core.cursor import Cursor
from bridge.core.last_events import is_witnessed
from bridge.core.positions import GapsPosition, SequencePosition, WindowPosition
from bridge.errors import OperatorError, SetupError
from bridge.journals.base import PageLimits
from bridge.journals.health import JournalHealth
from bridge.journals.last_events import require_last_events
from bridge.journals.opening import open_journal
from bridge.kafka.from_config import parked_store

__all__ = ["numbering_problem"]


def numbering_problem(
    config: Config, journal: str, health: JournalHealth, cursor: Cursor
) -> OperatorError | None:
    """Why a relay would refuse to go on behind a cursor of this database; nothing is written.

    It attaches as a relay does. So it cannot tell where a relay could not attach at all, for want
    of rights, say: the inspection of the database names that.
    """
    by_id = isinstance(cursor.position, GapsPosition | SequencePosition)
    # Attaching to a log would open a replication connection: there only the relay compares.
    if not (by_id or (isinstance(cursor.position, WindowPosition) and not is_witnessed(cursor))):
        return None
    parked = parked_store(config, journal, cursor.shard)
    with closing(open_journal(config, journal, PageLimits(1, 1), claims=False)) as reader:
        try:
            require_last_events(reader, cursor, reader.attach(cursor), parked.follow)
        except SetupError:
            return None
        except OperatorError as e:
            # A running relay may have replaced the cursor's witness since that was looked at.
            return e if health.identity_problem(cursor.identity) is None else None
    return None
