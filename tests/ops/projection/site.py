"""A shop whose relay and commands run in the test's process."""

import asyncio
import sys
from contextlib import closing
from dataclasses import replace
from types import ModuleType
from typing import Any, Self

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient

from bridge.config import Config, load_config
from bridge.kafka.admin.log_ranges import read_offset_ranges
from bridge.kafka.client.brokers import brokers_of
from bridge.projections import Event, MemoryStore, Projection
from tests.hostile.relays import Ended
from tests.ops.shop import Shop
from tests.projections.shop import catch_up

__all__ = ["TARGET", "Site", "keys"]

TARGET = "site_model:projection"


def keys(events: list[Event]) -> list[tuple[str, int]]:
    """Return the persistence ids and sequence numbers."""
    return [(event.persistence_id, event.sequence_nr) for event in events]


class Site:
    """Its projection reads the tags red and blue into a `MemoryStore`.

    Attributes:
        fails: the events at which the handler raises.
    """

    def __init__(self, shop: Shop, monkeypatch: pytest.MonkeyPatch) -> None:
        self.shop = shop
        self.store = MemoryStore()
        self.fails: set[tuple[str, int]] = set()
        self.projection = Projection(
            "list",
            ["red", "blue"],
            self.apply,
            self.store,
            attempts=1,
            on_reset=lambda tx: tx.clear(),
        )
        monkeypatch.setitem(sys.modules, TARGET.partition(":")[0], ModuleType("site_model"))
        monkeypatch.setattr(sys, "path", list(sys.path))
        self.change()

    def __enter__(self) -> Self:
        self._writer = self.shop.connect()
        return self

    def __exit__(self, *_: object) -> None:
        self._writer.close()

    @property
    def config(self) -> Config:
        """The configuration as it is now."""
        return load_config(self.shop.config, {})

    @property
    def applied(self) -> list[Event]:
        """The read model."""
        return list(self.store.rows.get("events", []))

    def apply(self, event: Event, tx: dict[str, list[Event]]) -> None:
        """The handler."""
        if (event.persistence_id, event.sequence_nr) in self.fails:
            raise ValueError
        tx.setdefault("events", []).append(event)

    def change(self, **options: Any) -> None:
        """Redefine the projection."""
        self.projection = replace(self.projection, **options)
        vars(sys.modules["site_model"])["projection"] = self.projection

    def run(self, *arguments: str, code: int = 0) -> Ended:
        """Run a command, which must exit with `code`."""
        ended = self.shop.bridge(*arguments)
        assert ended.code == code, ended
        return ended

    def rebuild(self, code: int = 0) -> Ended:
        """Reset the projection from the journal."""
        return self.run("projection", "reset", TARGET, "--from-journal", "--yes", code=code)

    def write(self, *events: tuple[str, int], tags: tuple[str, ...] = ("red",), **row: Any) -> None:
        """Commit events to the journal of layout `bridge`."""
        for pid, number in events:
            self.shop.append(self._writer, pid, number, tags, **row)
        self._writer.commit()

    def catch_up(self) -> None:
        """Run a worker until it has caught up."""
        catch_up(self.projection, self.config)

    def is_applied(self, pid: str, number: int, **options: Any) -> bool:
        """Return whether `wait_for` finds an event."""
        with closing(asyncio.Runner()) as runner:
            try:
                runner.run(self.projection.wait_for(pid, number, 0.05, **options))
            except TimeoutError:
                return False
        return True

    def delete_records(self, *tags: str) -> None:
        """Delete all records of the tags' topics, as retention does."""
        brokers = brokers_of(self.config)
        names = [f"{self.shop.app}.{tag}" for tag in tags]
        brokers.topics.await_visible(names)
        counts = {name: one.partitions for name, one in brokers.topics.identities(names).items()}
        spans = read_offset_ranges(brokers.settings, counts)
        admin = AdminClient({"bootstrap.servers": self.shop.bootstrap_servers})
        ends = [TopicPartition(*tp, end) for tp, (_, end) in spans.items()]
        for deleted in admin.delete_records(ends).values():
            deleted.result(20)
