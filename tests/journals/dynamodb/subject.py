"""Journals in DynamoDB, written to as applications do it."""

from collections.abc import Mapping
from typing import Any, ClassVar
from unittest.mock import patch

from bridge.journals.dynamodb.clients import DynamodbUrl
from bridge.journals.dynamodb.deletions import DeletionNotes
from bridge.journals.dynamodb.installer import DynamodbInstaller
from bridge.journals.dynamodb.store import DynamodbStore
from bridge.journals.dynamodb.table import DynamodbTable
from bridge.writer.dynamodb.items import event_item
from tests.contracts.journal_subject import APP, NAME
from tests.journals.unordered import Row, UnorderedSubject
from tests.services.dynamodb import DynamodbServer

__all__ = ["SUBJECTS", "ActorTsSubject", "BridgeSubject", "DynamodbSubject", "UninstalledSubject"]


class DynamodbSubject(UnorderedSubject):
    """An empty journal in a table of its own."""

    layout: ClassVar[str]
    large_bytes = 300_000

    def __init__(self, server: DynamodbServer) -> None:
        super().__init__()
        self.url = server.url()
        self.client = server.client()
        self.table = DynamodbTable(self.layout, DynamodbUrl.of(self.url).table)
        self._copy: list[Any] = []
        self.create()

    def create(self) -> None:
        self.installer().install(None)

    def installer(self) -> DynamodbInstaller:
        return DynamodbInstaller((APP, NAME), self.url, self.table)

    def make_store(self) -> DynamodbStore:
        return DynamodbStore((APP, NAME), self.url, self.table)

    def put(self, item: Mapping[str, Any]) -> None:
        """Store an item."""
        self.client.put_item(TableName=self.table.name, Item=item)

    def save_copy(self) -> None:
        self._copy = self.client.scan(TableName=self.table.name)["Items"]

    def restore_copy(self) -> None:
        """DynamoDB restores a backup into a new table."""
        self.client.delete_table(TableName=self.table.name)
        self.create()
        for item in self._copy:
            self.put(item)


class BridgeSubject(DynamodbSubject):
    """Layout `bridge`."""

    layout = "bridge"

    def write(self, row: Row) -> None:
        pid, nr, payload, tags, timestamp_ms = row
        item = event_item(
            pid,
            nr,
            {
                "event_type": "T",
                "content_type": "text/plain",
                "payload": payload or b"",
                "tags": list(tags),
                "metadata": {},
                "timestamp_ms": timestamp_ms,
            },
        )
        self.put(item if payload is not None else {**item, "payload": {"NULL": True}})
        first = self.table.key_of(pid, 0)
        found = self.client.get_item(TableName=self.table.name, Key=first).get("Item")
        last = max(nr, int(found["last_sequence_nr"]["N"]) if found else 0)
        self.put({**first, "last_sequence_nr": {"N": str(last)}, "head_of": {"S": pid}})


class ActorTsSubject(DynamodbSubject):
    """Layout `actor-ts`, as the framework creates it: without a stream."""

    layout = "actor-ts"
    comma_tags = tag_order = False

    def create(self) -> None:
        self.client.create_table(
            TableName=self.table.name,
            BillingMode="PAY_PER_REQUEST",
            AttributeDefinitions=[
                {"AttributeName": "pid", "AttributeType": "S"},
                {"AttributeName": "seq", "AttributeType": "N"},
            ],
            KeySchema=[
                {"AttributeName": "pid", "KeyType": "HASH"},
                {"AttributeName": "seq", "KeyType": "RANGE"},
            ],
        )
        self.init_again()

    def write(self, row: Row) -> None:
        pid, nr, payload, tags, timestamp_ms = row
        item: dict[str, Any] = {**self.table.key_of(pid, nr), "ts": {"N": str(timestamp_ms)}}
        if payload is not None:
            item["payload"] = {"S": payload.decode()}
        if tags:
            item["tags"] = {"SS": list(tags)}
        self.put(item)

    def compact(self, pid: str, last: int) -> None:
        """Delete an entity's events up to a sequence number, as the application does after a
        snapshot.
        """
        for number in range(1, last + 1):
            self.client.delete_item(TableName=self.table.name, Key=self.table.key_of(pid, number))
        self.put({**self.table.key_of(pid, 0), "deletedTo": {"N": str(last)}})

    def undelete(self, pid: str, last: int) -> None:
        self.put({**self.table.key_of(pid, 0), "deletedTo": {"N": str(last)}})

    def init_again(self) -> None:
        self.forget_notes()
        self.installer().install(None)

    def forget_notes(self) -> None:
        notes = DeletionNotes(self.client, (APP, NAME), self.table)
        if notes.exists():
            self.client.delete_table(TableName=notes.table.name)


class UninstalledSubject(ActorTsSubject):
    """The same before `bridge init`. moto cannot disable a stream and go on."""

    def __init__(self, server: DynamodbServer, *, enables_stream: bool) -> None:
        self._is_created = False
        super().__init__(server)
        self._is_created, self._enables_stream = True, enables_stream

    def init_again(self) -> None:
        if not self._is_created:
            return
        if self._enables_stream:
            super().init_again()
            return
        with patch("bridge.journals.dynamodb.installer.stream_on", return_value=[]):
            super().init_again()


SUBJECTS: Mapping[str, type[DynamodbSubject]] = {
    "bridge": BridgeSubject,
    "actor-ts": ActorTsSubject,
}
