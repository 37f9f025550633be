"""The demo's read model: account balances in a SQLite file."""

import sqlite3
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from sqlalchemy import text

from bridge.core.model.rows import RowKey
from bridge.demo.counts import Balance
from bridge.demo.scenario import TAG
from bridge.journals.shared.named_sql import named_statements
from bridge.projections import Event, Projection, SqlStore

__all__ = ["PROJECTION", "ReadModel"]

PROJECTION = "balances"

_APPLY = text(named_statements(__package__, "readmodel")["apply"])
_LOCK_WAIT_S = 30.0


class ReadModel:
    """Creates and queries the read model that the projection fills.

    Args:
        file: must not exist yet.
    """

    def __init__(self, file: Path) -> None:
        self._url = f"sqlite+aiosqlite:///{file}"
        self._conn = sqlite3.connect(file, timeout=_LOCK_WAIT_S, isolation_level=None)
        self._conn.execute("PRAGMA journal_mode = WAL")
        self._conn.execute(_sql("create"))

    def projection(self) -> Projection:
        """Return the projection that builds this read model."""
        return Projection(PROJECTION, tags=[TAG], handler=_apply, store=SqlStore(self._url))

    def applied(self) -> int:
        """Return the number of applied events."""
        return int(self._conn.execute(_sql("applied")).fetchone()[0])

    def read(self) -> tuple[Mapping[str, Balance], list[RowKey]]:
        """Return the balances, and each account's events in the order they were applied."""
        balances, arrivals = {}, list[RowKey]()
        for account, deposits, total, numbers in self._conn.execute(_sql("read")):
            balances[account] = Balance(deposits, total)
            arrivals += [RowKey(account, int(number)) for number in str(numbers).split()]
        return balances, arrivals

    def close(self) -> None:
        """Close the file."""
        self._conn.close()


async def _apply(event: Event, tx: Any) -> None:
    """Apply a deposit. The change and the offset commit together."""
    parameters = {
        "account": event.persistence_id,
        "amount": event.json()["amount"],
        "number": str(event.sequence_nr),
    }
    await tx.execute(_APPLY, parameters)


def _sql(name: str) -> str:
    return named_statements(__package__, "readmodel")[name]
