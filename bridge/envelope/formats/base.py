"""The interface of a record format."""

from collections.abc import Callable
from typing import NamedTuple, Protocol

from bridge.core.model.rows import JournalRow
from bridge.envelope.outbound import OutboundRecord

__all__ = ["Payload", "RawFormat", "RecordFormat", "RowTransform", "UnencodableError"]

RowTransform = Callable[[JournalRow], JournalRow]
"""Changes a row before it is formatted; returns the same object if there is nothing to change."""


class UnencodableError(ValueError):
    """An event does not fit the format. The message is worded to follow "cannot be sent: ".

    Attributes:
        code: becomes the `reason_code` of the parked entity.
    """

    def __init__(self, message: str, code: str | None = None) -> None:
        super().__init__(message)
        self.code = code


class Payload(NamedTuple):
    """An event's content and media type, as a consumer decodes them from a record."""

    data: bytes
    content_type: str | None


class RecordFormat(Protocol):
    """Turns the raw record of a row into the record that is published.

    Attributes:
        name: the value of the header ``bridge_format``, by which consumers choose a decoder.
        publishes_null: rows with a NULL payload are passed to `rewrite` instead of being parked.
    """

    name: str
    publishes_null: bool

    def rewrite(self, row: JournalRow, record: OutboundRecord) -> OutboundRecord:
        """Return the record with another key, value or headers, without changing `record.headers`.

        Raises:
            UnencodableError: the event is to be parked.
            BridgeError: the schema registry failed.
        """


class RawFormat:
    """The payload as the value; used for rows that a `RowTransform` may have changed."""

    name = "raw"
    publishes_null = False

    def rewrite(self, row: JournalRow, record: OutboundRecord) -> OutboundRecord:  # noqa: ARG002
        return record
