"""A read model of digest chains, on PostgreSQL or MariaDB, whose handlers fail after writing."""

import os
import random
from collections.abc import Iterable, Sequence
from dataclasses import replace
from hashlib import md5
from typing import Any

from sqlalchemy import NullPool, create_engine, text
from sqlalchemy.ext.asyncio import AsyncConnection

from bridge.drivers.urls import sqlalchemy_url
from bridge.projections import Event, Projection, SqlStore
from tests.hostile.read_model import Chain

__all__ = ["BY_BATCH", "BY_EVENT", "DATABASE", "FIXED", "TAG", "ReadModel", "fold"]

DATABASE = "HOSTILE_FAILING_READ_MODEL"
"""Environment variable with the URL of the read model."""

FIXED = "HOSTILE_HANDLER_FIXED"
"""Environment variable. Unless it is set, an event of type ``Bad`` always fails."""

TAG = "orders"
BY_EVENT, BY_BATCH = f"{__name__}:by_event", f"{__name__}:by_batch"
"""Two forms of one projection, as `bridge project` is given them."""

_FAILURE_CHANCE = 0.001
_SYNC_DRIVERS = {"postgresql": "postgresql+psycopg", "mysql": "mysql+pymysql"}
_INSERT = "INSERT INTO chains VALUES (:entity, 1, :digest) "
_APPEND = {
    "postgresql": text(
        f"{_INSERT} ON CONFLICT (entity) DO UPDATE "
        "SET number = chains.number + 1, digest = md5(chains.digest || excluded.digest)"
    ),
    "mysql": text(
        f"{_INSERT} ON DUPLICATE KEY UPDATE "
        "number = number + 1, digest = md5(concat(digest, VALUES(digest)))"
    ),
}


class ReadModel:
    """Creates and reads the table of chains."""

    def __init__(self, url: str) -> None:
        parsed = sqlalchemy_url(url, "the URL of the read model")
        driver = _SYNC_DRIVERS[_family(parsed.get_backend_name())]
        self._engine = create_engine(parsed.set(drivername=driver), poolclass=NullPool)
        with self._engine.begin() as connection:
            connection.exec_driver_sql(
                "CREATE TABLE chains (entity varchar(40) PRIMARY KEY, number int, digest char(32))"
            )

    def chains(self) -> dict[str, Chain]:
        """Return its contents."""
        return {entity: Chain(*rest) for entity, *rest in self._rows("SELECT * FROM chains")}

    def applied(self) -> int:
        """Count the applied events, duplicates included."""
        return int(self._rows("SELECT coalesce(sum(number), 0) FROM chains")[0][0])

    def dead_letters(self) -> int:
        """Count the events that wait."""
        return int(self._rows("SELECT count(*) FROM bridge_projection_dead_letters")[0][0])

    def passed(self) -> int:
        """Count the events that are applied or wait."""
        return self.applied() + self.dead_letters()

    def _rows(self, query: str) -> Sequence[Any]:
        with self._engine.connect() as connection:
            return connection.exec_driver_sql(query).all()


def fold(events: Iterable[tuple[str, bytes]]) -> dict[str, Chain]:
    """Compute the chains from each event's entity and payload, in the entities' order."""
    chains: dict[str, Chain] = {}
    for entity, payload in events:
        number, digest = chains.get(entity, Chain(0, ""))
        link = _digest(payload)
        chains[entity] = Chain(number + 1, _digest(f"{digest}{link}".encode()) if number else link)
    return chains


def _digest(value: bytes) -> str:
    return md5(value, usedforsecurity=False).hexdigest()


def _family(dialect: str) -> str:
    return "postgresql" if dialect == "postgresql" else "mysql"


async def _append_all(events: Sequence[Event], tx: AsyncConnection) -> None:
    rows = [{"entity": event.persistence_id, "digest": _digest(event.payload)} for event in events]
    await tx.execute(_APPEND[_family(tx.dialect.name)], rows)
    for event in events:
        if event.type == "Bad" and FIXED not in os.environ:
            raise ValueError("a bad event")
        if random.random() < _FAILURE_CHANCE:
            raise RuntimeError("a random failure")


async def _append(event: Event, tx: AsyncConnection) -> None:
    await _append_all([event], tx)


async def _clear(tx: AsyncConnection) -> None:
    await tx.execute(text("DELETE FROM chains"))


if DATABASE in os.environ:
    by_event = Projection(
        "chains",
        tags=[TAG],
        handler=_append,
        store=SqlStore(os.environ[DATABASE]),
        attempts=2,
        on_error="dead_letter",
        on_reset=_clear,
    )
    by_batch = replace(by_event, handler=None, batch_handler=_append_all)
