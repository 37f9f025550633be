"""Detect a topic that only Debezium or another service writes: a projection would skip it all."""

from collections.abc import Sequence

from bridge.config import Config
from bridge.core.model.cursor import Cursor
from bridge.envelope.cut_over import CutOver
from bridge.kafka.acl.errors import AclError
from bridge.kafka.client.brokers import Brokers
from bridge.kafka.factory import read_parked

__all__ = ["is_relayed"]


def is_relayed(
    config: Config, journal: str, brokers: Brokers, cursors: Sequence[Cursor], topic: str
) -> bool:
    """Return whether a journal's relay has written to a topic, or has taken it over; blocks.

    Raises:
        BridgeError: the brokers cannot be read.
    """
    if any(used.name == topic for cursor in cursors for used in cursor.topics):
        return True
    if not cursors:
        return False
    if config.journals[journal].replaces_poller:
        return True
    try:
        notes = read_parked(config, journal, brokers.topics, brokers.settings).notes
    except AclError:  # projections of version 0.3.0 did not need that ACL
        return True
    cut_over = CutOver.from_notes(notes)
    return cut_over is not None and topic in cut_over.topics
