"""The interface of a record format."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from typing import NamedTuple

from bridge.core.model.rows import JournalRow
from bridge.records.header_columns import HeaderColumn
from bridge.records.headers import OWN_HEADERS, Header, encode_nul_values
from bridge.records.outbound import OutboundRecord

__all__ = [
    "Payload",
    "RawFormat",
    "RecordFormat",
    "RowTransform",
    "UnencodableError",
    "Written",
    "WrittenBlock",
    "last_raw_headers",
]

RowTransform = Callable[[JournalRow], JournalRow]
"""Changes a row before it is formatted; returns the same object if there is nothing to change."""

Written = tuple[bytes | None, list[Header]]
"""A record's value, and a new list of the headers that follow its `OWN_HEADERS`."""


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


class WrittenBlock(NamedTuple):
    """What `RecordFormat.write` returns for each of some rows, by column."""

    values: Sequence[bytes]
    headers: list[HeaderColumn]


class RecordFormat(ABC):
    """Turns the raw record of a row into the record that is published.

    Attributes:
        name: the value of the header ``bridge_format``, by which consumers choose a decoder.
        publishes_null: rows with a NULL payload are passed to `rewrite` instead of being parked.
        varies_by_topic: the result of `write` may depend on the topic.
        keeps_envelope: `rewrite` changes only what `write` returns, so blocks of rows can skip it.
    """

    name: str
    publishes_null = False
    varies_by_topic = False
    keeps_envelope = True

    @abstractmethod
    def write(self, row: JournalRow, topic: str) -> Written:
        """Return a row's value and its last headers.

        Raises:
            UnencodableError: the event is to be parked.
            BridgeError: the schema registry failed.
        """

    def write_block(self, rows: Sequence[JournalRow]) -> WrittenBlock | None:  # noqa: ARG002
        """Do the same for rows with payloads, faster; None leaves them to `write`."""
        return None

    def rewrite(self, row: JournalRow, record: OutboundRecord) -> OutboundRecord:
        """Return a copy of a row's raw record in this format. Raises as `write` does."""
        value, last = self.write(row, record.topic)
        headers = [*record.headers[:OWN_HEADERS], *encode_nul_values(last)]
        return record._replace(value=value, headers=headers)

    def tombstone(self, row: JournalRow, record: OutboundRecord) -> OutboundRecord:  # noqa: ARG002
        """Like `rewrite`, but without a value."""
        return record


class RawFormat(RecordFormat):
    """The payload as the value; used for rows that a `RowTransform` may have changed."""

    name = "raw"

    def write(self, row: JournalRow, topic: str) -> Written:  # noqa: ARG002
        return row.payload, last_raw_headers(row)


def last_raw_headers(row: JournalRow) -> list[Header]:
    """Return the headers that follow the `OWN_HEADERS` of a raw record."""
    if row.content_type:
        return [("content-type", row.content_type), *row.metadata]
    return [*row.metadata]
