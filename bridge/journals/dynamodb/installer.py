"""The `Installer` for DynamoDB, whose requests can be sent or printed as AWS CLI commands."""

import json
import shlex
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, nullcontext
from dataclasses import dataclass
from typing import Any

from botocore.exceptions import ClientError

from bridge.journals.dynamodb.clients import Clients
from bridge.journals.dynamodb.deletions import DeletionNotes
from bridge.journals.dynamodb.table import (
    DynamodbTable,
    TableDescription,
    describe,
    find,
    wrong_keys,
)
from bridge.journals.ports.findings import Finding, Inspection, error, warning
from bridge.journals.ports.journal import Installer
from bridge.journals.ports.risks import Risk
from bridge.journals.shared.messages import holds_events, refuse_role
from bridge.journals.watermark.install import noting_deletions
from bridge.writer.aws_errors import dynamodb_errors, error_code
from bridge.writer.dynamodb.items import HEADS_INDEX

__all__ = ["DynamodbInstaller"]

_SAMPLED = 1_000

STREAM_TAG = "bridge-stream"
"""Marks tables whose stream `bridge init` enabled; `uninstall` leaves other streams on."""

_STREAM = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}

_ALLOW_NOTES = (
    "allow Scan on table {table}, and CreateTable, DescribeTable, GetItem and BatchWriteItem on "
    "the tables {table}.bridge_state.*, and run `bridge init` again. The relay needs GetItem on "
    "those tables too"
)


@dataclass(frozen=True, slots=True)
class Change:
    """One request; `operation` is its AWS CLI name."""

    operation: str
    request: Mapping[str, Any]

    def __str__(self) -> str:
        """Return the equivalent shell command."""
        request = shlex.quote(json.dumps(self.request))
        return f"aws dynamodb {self.operation} --cli-input-json {request}"

    def send(self, client: Any) -> None:
        getattr(client, self.operation.replace("-", "_"))(**self.request)


class DynamodbInstaller(Installer):
    """Creates the table of layout `bridge` for the relay (app, journal).

    For a table of actor-ts, it enables the stream, and notes the deletions so far.
    """

    def __init__(self, relay: tuple[str, str], url: str, table: DynamodbTable) -> None:
        self._relay = relay
        self._url = url
        self._table = table

    def plan(self, relay_role: str | None) -> Sequence[str]:
        with self._client(relay_role) as client:
            commands = [str(change) for change in self._additions(client)]
            notes = self._notes(client)
            if notes is not None and not notes.is_complete():
                name = notes.table.name
                commands.append(f"# `bridge init` also copies each deletedTo to a new table {name}")
            return commands

    def install(self, relay_role: str | None) -> None:
        with self._client(relay_role) as client:
            self._send(client, self._additions(client))
        with (
            noting_deletions(_ALLOW_NOTES.format(table=self._table.name)),
            self._client(relay_role) as client,
        ):
            notes = self._notes(client)
            if notes is not None and not notes.is_complete():
                if not notes.exists():
                    create_notes(notes.table).send(client)
                _wait(client, "table_exists", notes.table.name)
                notes.write()

    def removal_plan(self, relay_role: str | None, *, drop_events: bool) -> Sequence[str]:
        kept = self._table.layout == "bridge" and not drop_events
        with self._client(relay_role) as client:
            changes = self._removals(client)
        return [f"{change}{' # only if it is empty' if kept else ''}" for change in changes]

    def uninstall(self, relay_role: str | None, *, drop_events: bool) -> None:
        with self._client(relay_role) as client:
            changes = self._removals(client)
            own = changes and self._table.layout == "bridge"
            if own and not drop_events and self._has_events(client):
                raise holds_events(self._table.name)
            self._send(client, changes)

    def inspect(self) -> Inspection:
        with self._client(None) as client:
            return Inspection(tuple(self._findings(find(client, self._table))))

    def risks(self) -> Sequence[Risk]:
        """Implement `SeesRisks`. A stream that is off has none: `install` enables it."""
        name = self._table.name
        with self._client(None) as client:
            found = find(client, self._table) if self._table.layout == "actor-ts" else None
            if found is None or found.stream is None or found.has_images:
                return []
            sample = client.scan(TableName=name, Limit=_SAMPLED, ProjectionExpression="deletedTo")
        what = (
            f"the application deletes events of table {name} (an item has deletedTo), and its "
            "stream has no new images, so those that the relay has not read are lost"
        )
        remedy = "turn the stream off; `bridge init` turns it on with NEW_IMAGE"
        return [Risk("deleted-events", what, remedy)] if any(sample["Items"]) else []

    def is_in_use(self) -> bool:
        """Implement `SeesRisks`."""
        with self._client(None) as client:
            notes = self._notes(client)
            return notes is not None and notes.exists()

    def _additions(self, client: Any) -> list[Change]:
        if self._table.layout == "bridge" and find(client, self._table) is None:
            return [create(self._table)]
        found = describe(client, self._table)
        return [] if found.stream else stream_on(self._table, found)

    def _removals(self, client: Any) -> list[Change]:
        if find(client, self._table) is None:
            return []
        # raises for a table of another layout, which must not be dropped
        found = describe(client, self._table)
        if self._table.layout == "bridge":
            return [drop(self._table)]
        tags = []
        with _unless_local():
            tags = client.list_tags_of_resource(ResourceArn=found.arn)["Tags"]
        ours = any(tag["Key"] == STREAM_TAG for tag in tags)
        changes = stream_off(self._table, found) if ours else []
        notes = self._notes(client)
        if notes is not None and notes.exists():
            changes.append(drop(notes.table))
        return changes

    def _notes(self, client: Any) -> DeletionNotes | None:
        """Return None for layout `bridge`, which records no deletions."""
        if self._table.layout == "bridge":
            return None
        return DeletionNotes(client, self._relay, self._table)

    def _has_events(self, client: Any) -> bool:
        return bool(client.scan(TableName=self._table.name, Limit=1, ConsistentRead=True)["Items"])

    def _send(self, client: Any, changes: Sequence[Change]) -> None:
        """Apply the changes, waiting for each to complete."""
        for change in changes:
            with _unless_local() if change.operation == "tag-resource" else nullcontext():
                change.send(client)
            if change.operation == "delete-table":
                _wait(client, "table_not_exists", change.request["TableName"])
            else:
                _wait(client, "table_exists", self._table.name)

    def _findings(self, found: TableDescription | None) -> Iterator[Finding]:
        name = self._table.name
        if found is None:
            yield error(f"there is no table {name}", "run `bridge init`, or correct the url")
            return
        wrong = wrong_keys(found, self._table)
        if wrong is not None:
            yield wrong
        elif self._table.layout == "bridge" and HEADS_INDEX not in found.indexes:
            yield error(
                f"table {name} has no index {HEADS_INDEX}: it was not created by `bridge init`",
                "copy the events into a table that `bridge init` creates",
            )
        if found.stream is None:
            yield warning(
                f"the stream of table {name} is off: events are found by scanning all "
                "entities, which is slow and expensive",
                "run `bridge init`",
            )

    @contextmanager
    def _client(self, relay_role: str | None) -> Iterator[Any]:
        refuse_role(relay_role, "DynamoDB", "grant access in an IAM policy")
        with closing(Clients(self._url)) as clients, dynamodb_errors(f"table {self._table.name}"):
            yield clients.tables


@contextmanager
def _unless_local() -> Iterator[None]:
    """Skip a request about tags on DynamoDB Local, which has none."""
    try:
        yield
    except ClientError as e:
        if error_code(e) != "UnknownOperationException":
            raise


def _wait(client: Any, waiter: str, table_name: str) -> None:
    five_minutes = {"Delay": 2, "MaxAttempts": 150}
    client.get_waiter(waiter).wait(TableName=table_name, WaiterConfig=five_minutes)


def _on_demand_table(table: DynamodbTable, **indexed_types: str) -> dict[str, Any]:
    """Return the request for a table with the keys of its layout."""
    keys = [(table.entity, "HASH"), (table.number, "RANGE")]
    types = {table.entity: "S", table.number: "N", **indexed_types}
    return {
        "TableName": table.name,
        "BillingMode": "PAY_PER_REQUEST",
        "AttributeDefinitions": [
            {"AttributeName": name, "AttributeType": kind} for name, kind in types.items()
        ],
        "KeySchema": [{"AttributeName": name, "KeyType": kind} for name, kind in keys],
    }


def create_notes(table: DynamodbTable) -> Change:
    """Create the table of `DeletionNotes`."""
    return Change("create-table", _on_demand_table(table))


def create(table: DynamodbTable) -> Change:
    """Create a table of layout `bridge`, with a stream and on-demand billing."""
    request = {
        **_on_demand_table(table, head_of="S"),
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
    disable = Change("update-table", {"TableName": table.name, "StreamSpecification": off})
    untag = Change("untag-resource", {"ResourceArn": found.arn, "TagKeys": [STREAM_TAG]})
    return [untag] if found.stream is None else [disable, untag]
