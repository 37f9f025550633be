"""The partitioning of a Cassandra journal's time index."""

from zlib import crc32

__all__ = ["HOUR_MS", "SLOTS", "slot_of"]

HOUR_MS = 3_600_000
SLOTS = 4
"""Partitions per hour. Writers spread over them and readers query all, so it must never change."""


def slot_of(persistence_id: str) -> int:
    """Return the slot that indexes the entity's events."""
    return crc32(persistence_id.encode()) % SLOTS
