"""Records as Debezium's outbox event router writes them."""

from collections.abc import Mapping

from bridge.core.model.rows import JournalRow
from bridge.envelope.formats.base import Payload
from bridge.envelope.outbound import OutboundRecord

__all__ = ["DebeziumFormat", "decode_debezium"]


class DebeziumFormat:
    """Implements `RecordFormat` for StringConverter, whose keys and values are the raw ones."""

    name = "debezium"
    publishes_null = True

    def rewrite(self, row: JournalRow, record: OutboundRecord) -> OutboundRecord:  # noqa: ARG002
        return record


def decode_debezium(value: bytes | None, headers: Mapping[str, str]) -> Payload:
    """Return the payload in a record of this format. Raises ValueError if it is malformed."""
    return Payload(value or b"", headers.get("content-type"))
