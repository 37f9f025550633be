"""What DynamoDB says of a journal's table."""

from dataclasses import dataclass
from typing import Any

from bridge.errors import SetupError
from bridge.journals.dynamodb.table import DynamodbTable
from bridge.writer.aws_errors import dynamodb_errors

__all__ = ["TableDescription", "describe", "find", "wrong_keys"]


@dataclass(frozen=True, slots=True)
class TableDescription:
    """A table as it is.

    Attributes:
        arn: its name in all of AWS.
        identity: of this table: one made anew, or restored, has another.
        keys: attributes by which items are found, with their types: the hash key first.
        stream: ARN of its stream; None: it is switched off.
        indexes: names of its global indexes.
        has_images: its stream carries the items, not only their keys.
    """

    arn: str
    identity: str
    keys: tuple[tuple[str, str], ...]
    stream: str | None
    indexes: frozenset[str]
    has_images: bool = False


def find(client: Any, table: DynamodbTable) -> TableDescription | None:
    """The table, or None if there is none."""
    with dynamodb_errors("asking for the journal's table"):
        try:
            found = client.describe_table(TableName=table.name)["Table"]
        except client.exceptions.ResourceNotFoundException:
            return None
    types = {one["AttributeName"]: one["AttributeType"] for one in found["AttributeDefinitions"]}
    names = [key["AttributeName"] for key in found["KeySchema"]]
    stream = found.get("StreamSpecification", {})
    streams = stream.get("StreamEnabled", False)
    made_ms = round(found["CreationDateTime"].timestamp() * 1_000)
    return TableDescription(
        arn=found["TableArn"],
        identity=f"{found['TableArn']}@{made_ms}",
        keys=tuple((name, types[name]) for name in names),
        stream=found["LatestStreamArn"] if streams else None,
        indexes=frozenset(one["IndexName"] for one in found.get("GlobalSecondaryIndexes", ())),
        has_images=streams and stream.get("StreamViewType", "").startswith("NEW_"),
    )


def describe(client: Any, table: DynamodbTable) -> TableDescription:
    """The table.

    Raises:
        SetupError: there is none, or none of this layout.
    """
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
    """Why the table is none of this layout."""
    wanted = ((table.entity, "S"), (table.number, "N"))
    if found.keys == wanted:
        return None
    shown = ", ".join(f"{name} ({kind})" for name, kind in found.keys)
    return f"table {table.name} has the keys {shown}: it is none of layout {table.layout}"
