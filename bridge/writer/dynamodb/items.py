"""The items of a DynamoDB journal of layout `bridge`, and their sizes."""

from collections.abc import Mapping
from typing import Any

from bridge.writer.encoding import EventFields

__all__ = ["HEADS_INDEX", "Item", "attribute_size", "event_item", "item_size"]

Item = Mapping[str, Mapping[str, Any]]
"""Attributes in DynamoDB's format: name → type → value."""

HEADS_INDEX = "bridge_heads"
"""A sparse index of entities: only their head items, numbered 0, have the attribute `head_of`."""


def event_item(persistence_id: str, sequence_nr: int, event: EventFields) -> Item:
    """Return the item that stores an event."""
    return {
        "persistence_id": {"S": persistence_id},
        "sequence_nr": {"N": str(sequence_nr)},
        "event_type": {"S": event["event_type"]},
        "content_type": {"S": event["content_type"]},
        "payload": {"B": event["payload"]},
        "tags": {"L": [{"S": tag} for tag in event["tags"]]},
        "metadata": {"M": {key: {"S": value} for key, value in event["metadata"].items()}},
        "timestamp_ms": {"N": str(event["timestamp_ms"])},
    }


def item_size(item: Item) -> int:
    """Return an upper bound on an item's size as DynamoDB counts it."""
    return sum(len(name.encode()) + attribute_size(value) for name, value in item.items())


def attribute_size(attribute: Mapping[str, Any]) -> int:
    """Return the size of a value, assuming 38 digits for a number."""
    [(kind, value)] = attribute.items()
    match kind:
        case "S":
            return len(value.encode())
        case "B":
            return len(value)
        case "L":
            return 3 + sum(1 + attribute_size(item) for item in value)
        case "M":
            return 3 + sum(1 + len(name.encode()) + attribute_size(v) for name, v in value.items())
        case _:
            return 21
