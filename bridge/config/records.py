"""The `records` section: the content of the records in tag topics."""

from typing import Literal

from bridge.config.section import Section

__all__ = ["Records"]


class Records(Section):
    """How events become records.

    Attributes:
        timestamp: whether a record's timestamp is the event time or the time of publishing.
    """

    timestamp: Literal["event", "publish"] = "event"
