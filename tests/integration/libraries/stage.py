"""Attaches a library's table by trigger or through the WAL, and reads its records."""

import json
from typing import Any, NamedTuple

from tests.integration.outbox_stage import OutboxStage

__all__ = ["WAYS", "LibraryStage", "Published"]

WAYS = ("trigger", "wal")


class Published(NamedTuple):
    """A record; `topic` lacks the prefix, and `headers` those that bridge adds."""

    topic: str
    key: str
    type: str
    headers: dict[str, str]
    time: str
    content_type: str | None
    payload: Any


class LibraryStage(OutboxStage):
    def attach(self, layout, way, more=None, **journal) -> None:
        ordering = "wal" if way == "wal" else "snapshot"
        self.configure(more, layout=layout, ordering=ordering, **journal)
        self.bridge.call("init")

    def insert(self, table, row) -> None:
        names = ", ".join(f'"{name}"' for name in row)
        values = ", ".join(f":{name}" for name in row)
        self.sql(f"INSERT INTO {table} ({names}) VALUES ({values})", **row)

    def published(self) -> list[Published]:
        """Return the records in their order; assert that none is late."""
        found = []
        for record in self.records():
            headers = {name: value.decode() for name, value in record.headers}
            assert "bridge_late" not in headers
            content_type = headers.pop("content-type", None)
            own = {k: v for k, v in headers.items() if not k.startswith(("ce_", "bridge_"))}
            found.append(
                Published(
                    record.topic.removeprefix(f"{self.app}."),
                    record.key.decode(),
                    headers["ce_type"],
                    own,
                    headers["ce_time"],
                    content_type,
                    json.loads(record.value),
                )
            )
        return found
