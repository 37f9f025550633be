"""Describe a journal's table through DescribeTable."""

from dataclasses import dataclass
from typing import Any

from bridge.errors import SetupError
from bridge.journals.dynamodb.table import DynamodbTable
from bridge.writer.aws_errors import dynamodb_errors

__all__ = ["TableDescription", "describe", "find", "wrong_keys"]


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
    types = {one["AttributeName"]: one["AttributeType"] for one in found["AttributeDefinitions"]}
    names = [key["AttributeName"] for key in found["KeySchema"]]
    stream = found.get("StreamSpecification", {})
    streams = stream.get("StreamEnabled", False)
    created_ms = round(found["CreationDateTime"].timestamp() * 1_000)
    return TableDescription(
        arn=found["TableArn"],
        identity=f"{found['TableArn']}@{created_ms}",
        keys=tuple((name, types[name]) for name in names),
        stream=found["LatestStreamArn"] if streams else None,
        indexes=frozenset(one["IndexName"] for one in found.get("GlobalSecondaryIndexes", ())),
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
    wrong = wrong_keys(found, table)
    if wrong is not None:
        raise SetupError(
            wrong, "correct layout and table in the configuration", code="journal-unfit"
        )
    return found


def wrong_keys(found: TableDescription, table: DynamodbTable) -> str | None:
    """Return how the table's keys differ from the layout's; None if they match."""
    wanted = ((table.entity, "S"), (table.number, "N"))
    if found.keys == wanted:
        return None
    keys = ", ".join(f"{name} ({kind})" for name, kind in found.keys)
    return f"table {table.name} has the keys {keys}: it does not have layout {table.layout}"
