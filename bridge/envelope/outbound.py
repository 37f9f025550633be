"""A record on its way to the producer."""

from typing import NamedTuple

from bridge.envelope.headers import Header

__all__ = ["OutboundRecord"]


class OutboundRecord(NamedTuple):
    """A record for the producer."""

    topic: str
    partition: int
    key: bytes
    value: bytes | None
    timestamp_ms: int
    headers: list[Header]
