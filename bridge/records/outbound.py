"""A record on its way to the producer."""

from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from bridge.records.headers import Header

__all__ = ["OutboundRecord", "new_record"]


class OutboundRecord(NamedTuple):
    """A record for the producer."""

    topic: str
    partition: int
    key: bytes
    value: bytes | None
    timestamp_ms: int
    headers: list[Header]


new_record: Callable[[tuple[object, ...]], OutboundRecord] = partial(tuple.__new__, OutboundRecord)
"""Creates a record from its fields, twice as fast as a named tuple's own constructor."""
