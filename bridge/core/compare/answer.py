"""The answer to a question that the table may not settle."""

from enum import Enum, auto
from typing import NoReturn

__all__ = ["Answer"]


class Answer(Enum):
    """Yes, no or unknown. It has no truth value, so that no `if` takes unknown for yes or no."""

    YES = auto()
    NO = auto()
    UNKNOWN = auto()

    @classmethod
    def of(cls, is_true: bool) -> Answer:
        """Return the answer to a question that is settled."""
        return cls.YES if is_true else cls.NO

    def __bool__(self) -> NoReturn:
        raise TypeError("compare an answer with Answer.YES, Answer.NO or Answer.UNKNOWN")
