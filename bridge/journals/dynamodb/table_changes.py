"""Requests that change a table, which can be sent or printed as AWS CLI commands."""

import json
import shlex
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from bridge.journals.dynamodb.table import DynamodbTable
from bridge.journals.dynamodb.table_description import TableDescription
from bridge.writer.dynamodb_items import HEADS_INDEX

__all__ = ["STREAM_TAG", "Change", "create", "drop", "stream_off", "stream_on"]

STREAM_TAG = "bridge-stream"
"""Marks tables whose stream `bridge init` enabled; `uninstall` leaves other streams on."""

_STREAM = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}


@dataclass(frozen=True, slots=True)
class Change:
    """One request; `operation` is its AWS CLI name."""

    operation: str
    request: Mapping[str, Any]

    def __str__(self) -> str:
        """Return the equivalent shell command."""
        return f"aws dynamodb {self.operation} --cli-input-json {shlex.quote(self._json)}"

    def send(self, client: Any) -> None:
        getattr(client, self.operation.replace("-", "_"))(**self.request)

    @property
    def _json(self) -> str:
        return json.dumps(self.request)


def create(table: DynamodbTable) -> Change:
    """Create a table of layout `bridge`, with a stream and on-demand billing."""
    keys = [(table.entity, "HASH"), (table.number, "RANGE")]
    types = {table.entity: "S", table.number: "N", "head_of": "S"}
    request = {
        "TableName": table.name,
        "BillingMode": "PAY_PER_REQUEST",
        "AttributeDefinitions": [
            {"AttributeName": name, "AttributeType": kind} for name, kind in types.items()
        ],
        "KeySchema": [{"AttributeName": name, "KeyType": kind} for name, kind in keys],
        "GlobalSecondaryIndexes": [
            {
                "IndexName": HEADS_INDEX,
                "KeySchema": [{"AttributeName": "head_of", "KeyType": "HASH"}],
                "Projection": {
                    "ProjectionType": "INCLUDE",
                    "NonKeyAttributes": ["last_sequence_nr"],
                },
            }
        ],
        "StreamSpecification": _STREAM,
    }
    return Change("create-table", request)


def drop(table: DynamodbTable) -> Change:
    return Change("delete-table", {"TableName": table.name})


def stream_on(table: DynamodbTable, found: TableDescription) -> list[Change]:
    """Enable a table's stream, and tag the table so that `stream_off` may disable it."""
    tags = [{"Key": STREAM_TAG, "Value": "on"}]
    return [
        Change("tag-resource", {"ResourceArn": found.arn, "Tags": tags}),
        Change("update-table", {"TableName": table.name, "StreamSpecification": _STREAM}),
    ]


def stream_off(table: DynamodbTable, found: TableDescription) -> list[Change]:
    """Undo `stream_on`."""
    off = {"StreamEnabled": False}
    changes = [
        Change("untag-resource", {"ResourceArn": found.arn, "TagKeys": [STREAM_TAG]}),
    ]
    if found.stream is not None:
        changes.insert(
            0, Change("update-table", {"TableName": table.name, "StreamSpecification": off})
        )
    return changes
