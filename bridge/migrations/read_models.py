"""Clear what earlier releases have left in the database of a read model.

Only the application knows that database, so its store calls this module, and `bridge init` cannot.
"""

import re
from contextlib import suppress
from typing import Final

from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import AsyncConnection

from bridge.logs import get_logger

__all__ = ["roll_back_prepared_batches"]

_log = get_logger("bridge.projection")

_XID_OF_A_BATCH: Final = re.compile(rb"bridge-[0-9a-f]{32}")
_UNKNOWN_XID: Final = 1397


async def roll_back_prepared_batches(connection: AsyncConnection) -> None:
    """Roll back the XA transactions of version 0.2.0 that a crash of MariaDB has left prepared.

    Such a batch holds both its effects and its offset, so it is simply applied again. If there was
    any, the connection is closed.
    """
    if not getattr(connection.dialect, "is_mariadb", False):
        return
    run = connection.exec_driver_sql
    found = (row.data for row in await run("XA RECOVER"))
    xids = [x.encode() if isinstance(x, str) else x for x in found]
    if not (xids := list(filter(_XID_OF_A_BATCH.fullmatch, xids))):
        return
    try:
        await run("SET autocommit = 1")  # XA ROLLBACK is refused otherwise
        with suppress(DBAPIError):  # replicas have never seen it prepared; needs a privilege
            await run("SET sql_log_bin = 0")
        for xid in xids:
            await _roll_back(connection, xid)
    finally:
        await connection.invalidate()  # with its settings
        await connection.rollback()


async def _roll_back(connection: AsyncConnection, xid: bytes) -> None:
    try:
        await connection.exec_driver_sql(f"XA ROLLBACK x'{xid.hex()}'")
    except DBAPIError as e:
        is_taken = e.orig is not None and e.orig.args[:1] == (_UNKNOWN_XID,)
        if not is_taken:  # by another worker's session, which has it or had it
            raise
    else:
        _log.warning("prepared_batch_rolled_back", xid=xid.decode())
