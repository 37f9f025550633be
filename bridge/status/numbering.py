"""Whether a journal that is read by its ids has begun them anew: its lag would show nothing."""

from contextlib import closing

from bridge.config import Config
from bridge.core.cursor import Cursor
from bridge.core.positions import GapsPosition, SequencePosition
from bridge.errors import OperatorError
from bridge.journals.base import PageLimits
from bridge.journals.opening import open_journal

__all__ = ["numbering_problem"]


def numbering_problem(config: Config, journal: str, cursor: Cursor) -> OperatorError | None:
    """Why a relay would refuse to go on behind a cursor of this database; nothing is written."""
    if not isinstance(cursor.position, GapsPosition | SequencePosition):
        return None
    with closing(open_journal(config, journal, PageLimits(1, 1), claims=False)) as reader:
        try:
            reader.attach(cursor)
        except OperatorError as e:
            return e
    return None
