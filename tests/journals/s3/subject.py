"""A journal in object storage, written to as the manual describes its objects."""

import json
from base64 import b64encode
from collections.abc import Sequence
from urllib.parse import urlsplit

from bridge.journals.s3.installer import S3Installer
from bridge.journals.s3.store import S3Store
from bridge.writer import Event
from bridge.writer.s3 import append
from bridge.writer.s3.keys import IndexEntry, append_key, entity_name
from bridge.writer.s3.objects import JournalObjects
from tests.contracts.journal_subject import APP, NAME
from tests.journals.unordered import Row, UnorderedSubject
from tests.services.s3 import S3Server

__all__ = ["S3Subject"]


class S3Subject(UnorderedSubject):
    """An empty journal in a bucket of its own."""

    layout = "bridge"

    def __init__(self, server: S3Server, *, installed: bool = True) -> None:
        super().__init__()
        self.url = server.url()
        self.client = self.close_later(server.client())
        self.bucket, self.prefix = urlsplit(self.url).netloc, urlsplit(self.url).path.strip("/")
        self.objects = JournalObjects(self.client, self.bucket, self.prefix)
        self.installer = S3Installer(self.url)
        self._copy: dict[str, bytes] = {}
        if installed:
            self.installer.install(None)

    def make_store(self, shard: int = 0) -> S3Store:
        return S3Store((APP, NAME), self.url, shard)

    def connected(self, shard: int = 0) -> S3Store:
        """Return a store that is closed with the subject."""
        store = self.close_later(self.make_store(shard))
        store.connect()
        return store

    def write(self, row: Row) -> None:
        """Append one event under any sequence number, indexed at the event's time."""
        pid, nr, payload, tags, timestamp_ms = row
        event: dict[str, object] = {
            "event_type": "T",
            "content_type": "text/plain",
            "payload": None if payload is None else b64encode(payload).decode(),
            "tags": tags,
            "metadata": {},
            "timestamp_ms": timestamp_ms,
        }
        text = json.dumps({"persistence_id": pid, "events": [event]}).encode()
        self.put(append_key(entity_name(pid), nr), text + b" " * ((1 - len(text)) % 1_000))
        self.put(IndexEntry(timestamp_ms, entity_name(pid), nr).key, b"")

    def append(self, pid: str, events: Sequence[Event] | int, expected: int | None = None) -> int:
        """Append through the writer library, with a clock fixed in the past; an int is an event
        count.
        """
        if isinstance(events, int):
            events = [Event(type="T", payload={}, tags=["a"])] * events
        return append(
            self.client,
            pid,
            events,
            expected_sequence_nr=expected,
            bucket=self.bucket,
            prefix=self.prefix,
            now_ms=lambda: 1_000,
        )

    def put(self, key: str, body: bytes) -> None:
        """Store an object under the prefix, overwriting any existing one."""
        self.client.put_object(Bucket=self.bucket, Key=self.objects.root + key, Body=body)

    def keys(self, start: str = "") -> list[str]:
        """Return the keys under the prefix that begin with `start`."""
        return [key for key, _ in self.objects.keys(start)]

    def delete(self, start: str) -> None:
        """Delete the objects whose keys begin with `start`."""
        for key in self.keys(start):
            self.client.delete_object(Bucket=self.bucket, Key=self.objects.root + key)

    def save_copy(self) -> None:
        self._copy = {key: found.body for key in self.keys() if (found := self.objects.get(key))}

    def restore_copy(self) -> None:
        self.delete("")
        for key, body in self._copy.items():
            self.put(key, body)
