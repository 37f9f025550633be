"""An ORM read model with a digest chain for each entity, and totals that entities share."""

import os
from collections.abc import Iterable
from hashlib import md5

from sqlalchemy import String, delete
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

from bridge.projections import Event, Projection, SqlStore

__all__ = ["DATABASE", "TARGET", "Base", "Tally", "fold"]

DATABASE = "HOSTILE_SHARED_TOTALS"
"""Environment variable with the URL of the read model."""

TARGET = f"{__name__}:totals"


class Base(DeclarativeBase):
    pass


class Tally(Base):
    """An entity, whose digest shows the order of its events, or a group of entities."""

    __tablename__ = "tallies"
    name: Mapped[str] = mapped_column(String(40), primary_key=True)
    events: Mapped[int]
    digest: Mapped[str] = mapped_column(String(32))


def fold(events: Iterable[tuple[str, bytes]]) -> dict[str, tuple[int, str]]:
    """Return the right tallies for these persistence ids and payloads."""
    found: dict[str, tuple[int, str]] = {}
    for entity, payload in events:
        count, digest = found.get(entity, (0, ""))
        found[entity] = (count + 1, _chained(digest, payload))
        found[_group(entity)] = (found.get(_group(entity), (0, ""))[0] + 1, "")
    return found


def _chained(digest: str, payload: bytes) -> str:
    return md5(digest.encode() + payload, usedforsecurity=False).hexdigest()


def _group(entity: str) -> str:
    return f"group {ord(entity[-1]) % 3}"


def _count(session: Session, name: str) -> Tally:
    tally = session.get(Tally, name) or Tally(name=name, events=0, digest="")
    tally.events += 1
    session.add(tally)
    return tally


def _apply(event: Event, session: Session) -> None:
    own = _count(session, event.persistence_id)
    own.digest = _chained(own.digest, event.payload)
    _count(session, _group(event.persistence_id))


def _empty(session: Session) -> None:
    session.execute(delete(Tally))


def __getattr__(name: str) -> Projection:
    if name != "totals":
        raise AttributeError(name)
    store = SqlStore(os.environ[DATABASE])
    return Projection("totals", ["orders"], _apply, store, batch_max_records=50, on_reset=_empty)
