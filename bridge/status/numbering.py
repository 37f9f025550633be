"""Whether a journal that is read by its ids has begun them anew: its lag would show nothing."""

from contextlib import closing

from bridge.config import Config
from bridge.core.cursor import Cursor
from bridge.core.positions import GapsPosition, SequencePosition
from bridge.errors import OperatorError, SetupError
from bridge.journals.base import PageLimits
from bridge.journals.health import JournalHealth
from bridge.journals.opening import open_journal

__all__ = ["numbering_problem"]


def numbering_problem(
    config: Config, journal: str, health: JournalHealth, cursor: Cursor
) -> OperatorError | None:
    """Why a relay would refuse to go on behind a cursor of this database; nothing is written.

    It attaches as a relay does. So it cannot tell where a relay could not attach at all, for want
    of rights, say: the inspection of the database names that.
    """
    if not isinstance(cursor.position, GapsPosition | SequencePosition):
        return None
    with closing(open_journal(config, journal, PageLimits(1, 1), claims=False)) as reader:
        try:
            reader.attach(cursor)
        except SetupError:
            return None
        except OperatorError as e:
            # A running relay may have replaced the cursor's witness since that was looked at.
            return e if health.identity_problem(cursor.identity) is None else None
    return None
