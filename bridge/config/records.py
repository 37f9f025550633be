"""The `records` section: the content of the records in tag topics."""

from pathlib import Path
from typing import Annotated, Literal

from pydantic import Field, model_validator

from bridge.config.debezium import Debezium
from bridge.config.section import Section, refuse
from bridge.config.shape import Parts, describe_value, name_violations

__all__ = ["Records"]


class Records(Section):
    """How events become records.

    Attributes:
        format: what a record's value holds.
        unwrap: take the framework's wrapping off the payload.
        schemas: for format ``avro``, a folder with a schema for each event type.
        subjects: for format ``avro``, event type → the subject whose latest version is its schema.
        truncate_times: cut off the digits of a time that its Avro type cannot hold.
        assume_utc: take a time without a zone as UTC where its Avro type needs one.
        debezium: the settings of format ``debezium``.
        timestamp: whether a record's timestamp is the event time or the time of publishing.
            ``auto`` takes the latter in a topic that deletes or rejects records for their time.
        value: member → its source; the value is then that JSON object instead of the payload.
        headers: header → its source.
    """

    format: Literal["raw", "json", "avro", "debezium"] = "raw"
    unwrap: bool = False
    schemas: Annotated[Path | None, Field(strict=False)] = None
    subjects: dict[str, str] = Field(default={})
    truncate_times: bool = False
    assume_utc: bool = False
    timestamp: Literal["auto", "event", "publish"] = "auto"
    debezium: Debezium = Debezium()
    value: Parts = Field(default={})
    headers: Parts = Field(default={})

    @model_validator(mode="after")
    def _subjects_are_plain(self) -> Records:
        """Consumers look for an id in the context of their URL."""
        problem = "must be a subject without a context; end schema_registry.url in /contexts/.NAME"
        refuse(
            (("subjects", event_type), problem if subject else "must not be empty")
            for event_type, subject in self.subjects.items()
            if not subject or subject.startswith(":.")
        )
        return self

    @model_validator(mode="after")
    def _names_are_valid(self) -> Records:
        refuse(name_violations(self.value, self.headers))
        return self

    @property
    def event_times(self) -> bool | Literal["auto"]:
        """Whether records get the event time as their timestamp, or that their topic decides."""
        return "auto" if self.timestamp == "auto" else self.timestamp == "event"

    @property
    def is_shaped(self) -> bool:
        """The configuration states the value or headers."""
        return bool(self.value or self.headers)

    @property
    def is_typed(self) -> bool:
        """Each event type has its own Avro schema."""
        return bool(self.schemas or self.subjects)

    @property
    def description(self) -> str:
        """The settings that change keys or values. Cursors hold it: never change its wording."""
        name = self.debezium.description if self.format == "debezium" else self.format
        if self.value:
            name = describe_value(self.value)
        return name + (" with schemas" if self.is_typed else "") + (", unwrapped" * self.unwrap)

    @property
    def uses_registry(self) -> bool:
        """Records refer to schemas in the schema registry."""
        return self.format == "avro" or (self.format == "debezium" and self.debezium.uses_registry)
