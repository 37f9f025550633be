"""The one way for a relay to report lost or possibly lost events.

Losses are found deep inside the readers, which commands such as `verify` use too. So the shard that
runs a reader provides the recorder through the context, and without a shard a loss is only logged.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar

from bridge.core.model.losses import LossCause

__all__ = ["recording_losses", "report_loss"]

_recorder: ContextVar[Callable[[LossCause], None] | None] = ContextVar("losses", default=None)


def report_loss(log: Callable[..., None], cause: LossCause, /, **fields: object) -> None:
    """Log a loss, and record it for the alert, `bridge status` and `bridge verify`.

    Call it before a cursor can pass the events: a crash may then repeat a report, but lose none.

    Args:
        log: a logger's `warning` or `error`.
    """
    log(cause.key, **fields)
    if (record := _recorder.get()) is not None:
        record(cause)


@contextmanager
def recording_losses(record: Callable[[LossCause], None]) -> Iterator[None]:
    """Pass on the reports of this thread, and of threads that run in a copy of its context."""
    token = _recorder.set(record)
    try:
        yield
    finally:
        _recorder.reset(token)
