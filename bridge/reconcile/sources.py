"""Open the journal's side of a comparison."""

from collections.abc import Callable

from bridge.admin.context import JournalContext
from bridge.core.model.cursor import Cursor
from bridge.errors import BridgeError
from bridge.journals.ports.heads import HeadsView
from bridge.journals.ports.verify import VerifySource
from bridge.journals.registry import open_verify_source
from bridge.kafka.factory import published_heads

__all__ = ["open_current_source", "open_source"]


_RETRIES = 10
"""A retry fails only if relays release the new cursor's log too, in the moment after it is read."""


def open_source(
    context: JournalContext, cursor: Cursor | None, *, contents: bool = False
) -> VerifySource:
    """Call `open_verify_source`, with the published heads, which only Kafka holds."""

    def heads() -> HeadsView:
        return published_heads(context.config, context.name, context.topics)

    return open_verify_source(context.config, context.name, cursor, heads, contents=contents)


def open_current_source[State](
    context: JournalContext,
    state: State,
    read_again: Callable[[], State],
    cursor_of: Callable[[State], Cursor | None],
    *,
    contents: bool = False,
) -> tuple[State, VerifySource]:
    """Return `state`, or a later one if its cursor's log is gone, and the source at that cursor.

    The source of a journal that is read from a log needs the log after the cursor. Relays release
    it as they go on, so a cursor that was read some time ago may be too old.

    Raises:
        OperatorError: the log is gone although the cursor has not moved.
    """
    for _ in range(_RETRIES):
        try:
            return state, open_source(context, cursor_of(state), contents=contents)
        except BridgeError as e:
            if e.code != "log-lost":
                raise
            failed, state = state, read_again()
            if cursor_of(state) == cursor_of(failed):
                raise
    return state, open_source(context, cursor_of(state), contents=contents)
