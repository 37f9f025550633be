"""A journal's table: its layout, how its items become events, and its state in DescribeTable."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from decimal import Decimal
from typing import Any

from bridge.core.model.rows import JournalRow
from bridge.errors import SetupError
from bridge.journals.ports.findings import Finding, error, refuse
from bridge.journals.shared.rows.mapper import manifest
from bridge.journals.watermark.events import converted, deleted_number
from bridge.writer.aws_errors import dynamodb_errors
from bridge.writer.dynamodb.items import Item

__all__ = ["DynamodbTable", "TableDescription", "describe", "find", "wrong_keys"]


@dataclass(frozen=True, slots=True)
class _Shape:
    """A layout's key attributes, and its item converter."""

    entity: str
    number: str
    row: Callable[[Item], JournalRow]


@dataclass(frozen=True, slots=True)
class DynamodbTable:
    """A journal's table, of layout ``bridge`` or ``actor-ts``.

    An item with sequence number 0 is not an event: it holds its entity's metadata.
    """

    layout: str
    name: str

    @property
    def entity(self) -> str:
        """The attribute with the persistence id, the table's hash key."""
        return _SHAPES[self.layout].entity

    @property
    def number(self) -> str:
        """The attribute with the sequence number, the table's range key."""
        return _SHAPES[self.layout].number

    def key(self, item: Item) -> tuple[str, int]:
        """Return an item's persistence id and sequence number."""
        return item[self.entity]["S"], int(Decimal(item[self.number]["N"]))

    def last_number(self, item: Item) -> int:
        """Return an event's sequence number; for item 0, the number up to which it has deleted."""
        _, number = self.key(item)
        return number or deleted_number(Decimal(item.get("deletedTo", {}).get("N", 0)))

    def key_of(self, persistence_id: str, number: int) -> Item:
        """Return the primary key for a persistence id and sequence number."""
        return {self.entity: {"S": persistence_id}, self.number: {"N": str(number)}}

    def row(self, item: Item) -> JournalRow:
        """Convert an item; one that does not fit the layout gives an `UnreadableRow`."""
        return converted(*self.key(item), _SHAPES[self.layout].row, item)


def _optional(item: Item, name: str, kind: str) -> Any:
    """Return an attribute's value, or None; raise `ValueError` if it has another type."""
    if name not in item or "NULL" in item[name]:
        return None
    if kind not in item[name]:
        raise ValueError(f"{name} is of type {''.join(item[name])}, not {kind}")
    return item[name][kind]


def _own_row(item: Item) -> JournalRow:
    metadata = _optional(item, "metadata", "M") or {}
    return JournalRow(
        item["persistence_id"]["S"],
        int(item["sequence_nr"]["N"]),
        _optional(item, "payload", "B"),
        tuple(tag["S"] for tag in _optional(item, "tags", "L") or ()),
        int(item["timestamp_ms"]["N"]),
        _optional(item, "event_type", "S"),
        _optional(item, "content_type", "S"),
        tuple(sorted((name, value["S"]) for name, value in metadata.items())),
        (),
    )


def _actor_ts_row(item: Item) -> JournalRow:
    payload = _optional(item, "payload", "S")
    data = None if payload is None else payload.encode()
    tags = _optional(item, "tags", "SS") or ()
    return JournalRow(
        item["pid"]["S"],
        int(item["seq"]["N"]),
        data,
        tuple(sorted(tag for tag in tags if tag)),
        int(Decimal(item["ts"]["N"])),
        manifest(data),
        "application/json",
        (),
        (),
    )


_SHAPES: Mapping[str, _Shape] = {
    "bridge": _Shape("persistence_id", "sequence_nr", _own_row),
    "actor-ts": _Shape("pid", "seq", _actor_ts_row),
}


@dataclass(frozen=True, slots=True)
class TableDescription:
    """A table's current state.

    Attributes:
        identity: changes when the table is recreated or restored.
        keys: the key attributes with their types, the hash key first.
        stream: the ARN of its stream; None if that is disabled.
        indexes: names of its global secondary indexes.
        has_images: its stream carries whole items, not only keys.
    """

    arn: str
    identity: str
    keys: tuple[tuple[str, str], ...]
    stream: str | None
    indexes: frozenset[str]
    has_images: bool = False


def find(client: Any, table: DynamodbTable) -> TableDescription | None:
    """Describe the table; return None if it does not exist."""
    with dynamodb_errors("describing the journal's table"):
        try:
            found = client.describe_table(TableName=table.name)["Table"]
        except client.exceptions.ResourceNotFoundException:
            return None
    types = {
        attribute["AttributeName"]: attribute["AttributeType"]
        for attribute in found["AttributeDefinitions"]
    }
    names = [key["AttributeName"] for key in found["KeySchema"]]
    stream = found.get("StreamSpecification", {})
    streams = stream.get("StreamEnabled", False)
    created_ms = round(found["CreationDateTime"].timestamp() * 1_000)
    return TableDescription(
        arn=found["TableArn"],
        identity=f"{found['TableArn']}@{created_ms}",
        keys=tuple((name, types[name]) for name in names),
        stream=found["LatestStreamArn"] if streams else None,
        indexes=frozenset(index["IndexName"] for index in found.get("GlobalSecondaryIndexes", ())),
        has_images=streams and stream.get("StreamViewType", "").startswith("NEW_"),
    )


def describe(client: Any, table: DynamodbTable) -> TableDescription:
    """Describe the table; raise `SetupError` if it is missing or has another layout."""
    found = find(client, table)
    if found is None:
        raise SetupError(
            f"DynamoDB: there is no table {table.name} in region {client.meta.region_name}",
            "run `bridge init`, or correct region and table",
            code="journal-unfit",
        )
    refuse([wrong_keys(found, table)])
    return found


def wrong_keys(found: TableDescription, table: DynamodbTable) -> Finding | None:
    """Return how the table's keys differ from the layout's; None if they match."""
    wanted = ((table.entity, "S"), (table.number, "N"))
    if found.keys == wanted:
        return None
    keys = ", ".join(f"{name} ({kind})" for name, kind in found.keys)
    what = f"table {table.name} has the keys {keys}: it does not have layout {table.layout}"
    return error(what, "correct layout and table in the configuration")
