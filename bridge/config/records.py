"""The `records` section: the content of the records in tag topics."""

from typing import Literal

from bridge.config.debezium import Debezium
from bridge.config.section import Section

__all__ = ["Records"]


class Records(Section):
    """How events become records.

    Attributes:
        format: what a record's value holds.
        debezium: the settings of format ``debezium``.
        timestamp: whether a record's timestamp is the event time or the time of publishing.
    """

    format: Literal["raw", "debezium"] = "raw"
    timestamp: Literal["event", "publish"] = "event"
    debezium: Debezium = Debezium()

    @property
    def description(self) -> str:
        """The settings that change keys or values. Cursors hold it: never change its wording."""
        return self.debezium.description if self.format == "debezium" else self.format
