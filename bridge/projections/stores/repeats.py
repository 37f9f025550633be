"""The reasons to roll a batch back and apply it again at once. None is a failure."""

__all__ = ["GiveWayError", "RepeatBatchError", "SmallerBatchesError"]


class RepeatBatchError(Exception):
    """Something was learned during the batch, with which its repetition will get through."""


class GiveWayError(RepeatBatchError):
    """A call could not get a lock. It should be the first of a batch, where it may wait.

    Attributes:
        calls: how many calls of the handler had succeeded before.
    """

    def __init__(self, calls: int) -> None:
        super().__init__()
        self.calls = calls


class SmallerBatchesError(GiveWayError):
    """A call cannot run without the right to wait, and later ones are likely to be the same.

    A batch of one event never raises it.
    """

    def __init__(self, calls: int = 1) -> None:
        super().__init__(calls)
