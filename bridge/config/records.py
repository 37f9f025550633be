"""The `records` section: the content of the records in tag topics."""

from pathlib import Path
from typing import Annotated, Literal

from pydantic import Field

from bridge.config.debezium import Debezium
from bridge.config.section import Section

__all__ = ["Records"]


class Records(Section):
    """How events become records.

    Attributes:
        format: what a record's value holds.
        unwrap: take the framework's wrapping off the payload.
        schemas: for format ``avro``, a folder with a schema for each event type.
        debezium: the settings of format ``debezium``.
        timestamp: whether a record's timestamp is the event time or the time of publishing.
    """

    format: Literal["raw", "json", "avro", "debezium"] = "raw"
    unwrap: bool = False
    schemas: Annotated[Path | None, Field(strict=False)] = None
    timestamp: Literal["event", "publish"] = "event"
    debezium: Debezium = Debezium()

    @property
    def description(self) -> str:
        """The settings that change keys or values. Cursors hold it: never change its wording."""
        name = self.debezium.description if self.format == "debezium" else self.format
        return name + (" with schemas" if self.schemas else "") + (", unwrapped" * self.unwrap)

    @property
    def uses_registry(self) -> bool:
        """Records refer to schemas in the schema registry."""
        return self.format == "avro" or (self.format == "debezium" and self.debezium.uses_registry)
