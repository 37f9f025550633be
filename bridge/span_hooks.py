"""The hooks by which `bridge.opentelemetry` encloses appends and calls of handlers in spans.

Patching `append` instead would miss the modules that have already imported it.
"""

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext

__all__ = ["append", "no_span", "process", "traced", "untraced"]

_NO_SPAN = nullcontext()


def no_span(*_: object) -> AbstractContextManager[None]:
    """Stand in for a hook while tracing is off."""
    return _NO_SPAN


append: Callable[..., AbstractContextManager[None]] = no_span
"""Encloses the storing of encoded events, and may add to their metadata."""

process: Callable[..., AbstractContextManager[None]] = no_span
"""Encloses one call of a projection's handler."""

untraced: Callable[..., AbstractContextManager[None]] = no_span
"""Encloses bridge's own polls and statements, of which other instrumentations must make no spans.
Its optional argument is the consumer group, for the spans of the handlers that run inside."""

traced: Callable[..., AbstractContextManager[None]] = no_span
"""Encloses the application's code inside `untraced`, where that has no `process` span."""
