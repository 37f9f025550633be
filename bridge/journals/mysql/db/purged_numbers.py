"""The numbers whose copies were purged, for a table that is cleaned up.

`bridge_keys` has a row for each such event already, and `bridge_purged` would need a second one.
So these numbers are kept as a few ranges in `bridge_state`, without their entities.
"""

import json
from typing import Final

from bridge.core.model.id_ranges import IdRanges
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.statements import load
from bridge.journals.mysql.db.table import OUTBOX

__all__ = ["add_purged_numbers", "purged_numbers"]

_PLACE: Final = {"app": "", "journal": OUTBOX, "key": "purged_numbers"}


def purged_numbers(session: MysqlSession) -> IdRanges:
    """Return them. The ranges also cover unused numbers, and copies that wait for a replay."""
    found = session.rows(load("state", "get"), _PLACE)
    return IdRanges(tuple(map(tuple, json.loads(found[0][0] if found else "[]"))))


def add_purged_numbers(session: MysqlSession, numbers: IdRanges) -> None:
    """Add some, in the transaction that deletes their copies."""
    text = json.dumps((purged_numbers(session) | numbers).ranges, separators=(",", ":"))
    session.rows(load("state", "write"), _PLACE | {"value": text})
