"""An ORM read model in the style of the shop: load a row, change an attribute. Entities share rows.

Each row is a sum over its events' payloads, so a lost update or a repetition changes it.
"""

import os
from collections import Counter
from collections.abc import Iterable
from zlib import crc32

from sqlalchemy import BigInteger
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

from bridge.projections import Event as Delivered
from bridge.projections import Projection, SqlStore
from tests.hostile.events import Event
from tests.hostile.plans import ALL_EVENTS
from tests.projections.stores.databases import run_sql, sync_engine

__all__ = ["DATABASE", "TARGET", "applied", "expected", "prepare", "totals"]

DATABASE = "SHARED_ROWS_READ_MODEL"
TARGET = "tests.hostile.shared_rows:totals"


class _Base(DeclarativeBase):
    pass


class _Total(_Base):
    __tablename__ = "totals"
    id: Mapped[int] = mapped_column(primary_key=True, autoincrement=False)
    events: Mapped[int]
    checksum: Mapped[int] = mapped_column(BigInteger)


def _row_of(payload: bytes) -> int:
    return crc32(payload) % 7


async def _add(event: Delivered, tx: AsyncSession) -> None:
    row = _row_of(event.payload)
    if (total := await tx.get(_Total, row)) is None:
        tx.add(total := _Total(id=row, events=0, checksum=0))
    total.events += 1
    total.checksum += crc32(event.payload)


def prepare(url: str) -> None:
    """Create the read model."""
    _Base.metadata.create_all(sync_engine(url))


def applied(url: str) -> dict[int, tuple[int, int]]:
    """Return each row's number of events and checksum."""
    return {row: (n, checksum) for row, n, checksum in run_sql(url, "SELECT * FROM totals")}


def expected(written: Iterable[Event]) -> dict[int, tuple[int, int]]:
    """Fold the written events."""
    events, checksums = Counter[int](), Counter[int]()
    for event in written:
        events[_row_of(event.payload)] += 1
        checksums[_row_of(event.payload)] += crc32(event.payload)
    return {row: (events[row], checksums[row]) for row in events}


if DATABASE in os.environ:
    totals = Projection(
        "totals", [ALL_EVENTS], _add, SqlStore(os.environ[DATABASE]), attempts=1, on_error="stop"
    )
