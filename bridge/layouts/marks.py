"""Recognise by their names the columns that are updated after a row's insert."""

import re
from typing import Final

from bridge.layouts.model import Layout

__all__ = ["MARK", "STATUS", "WHEN", "is_updated_later"]

# Patterns for names in lower case without separators.
WHEN: Final = "(at|on|date|time|timestamp|ts|utc|ms|millis)"
MARK: Final = (
    "(is|was|date|kafka|push|send|publish|processing)?"
    "(processed|published|sent|dispatched|delivered|relayed|produced|complet(ed|ion))"
    f"(to(kafka|broker|bus)|flag)?{WHEN}*"
)
STATUS: Final = "(outbox|publish|send|delivery|processing|event|message)?(status(name|id)?|state)"
_FLAG: Final = f"(is)?(archived|deleted|pending|un(sent|published|processed)){WHEN}*"


def is_updated_later(layout: Layout, column: str) -> bool:
    """Return whether a column is a poller's or a framework's mark, and no part of the event."""
    if layout.sent is not None and column == layout.sent.column:
        return True
    name = re.sub("[^a-z0-9]", "", column.lower())
    return column not in layout.names and bool(re.fullmatch(f"{MARK}|{STATUS}|{_FLAG}", name))
