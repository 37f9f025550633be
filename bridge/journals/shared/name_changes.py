"""Warn if another table may have had the journal's name between two checks.

Its rows are not in the journal, so nothing else would show them. The catalog keeps only a version
that a rename changes, and that some harmless commands change too.
"""

import json
from collections.abc import Sequence
from typing import NamedTuple, TypeVar

from bridge.journals.shared.state import SqlState
from bridge.logs import get_logger

__all__ = ["NameVersion", "accept_names", "warn_of_name_changes"]

Conn = TypeVar("Conn")

_KEY = "name_versions"
"""A relay's key in `bridge_state`, JSON: each version by its `key`."""

_HINT = (
    "nothing is needed after a GRANT or an ordinary migration. If another table had the journal's "
    "name meanwhile, insert its new rows into the journal, unless the topics have them"
)

_log = get_logger("bridge.journals")


class NameVersion(NamedTuple):
    """The version of a table's or a schema's name.

    Attributes:
        key: identifies the object and its server, since another server has other versions.
        name: for the log, such as ``schema public``.
    """

    key: str
    name: str
    version: str


def accept_names(
    state: SqlState[Conn], conn: Conn, before: Sequence[NameVersion], after: Sequence[NameVersion]
) -> None:
    """Store the versions that `bridge init` leaves. An earlier change stays for a relay to find."""
    if after:
        known = json.loads(state.get(conn, _KEY) or "{}")
        changed = {one.key for one in before if known.get(one.key, one.version) != one.version}
        kept = [
            one._replace(version=known[one.key]) if one.key in changed else one for one in after
        ]
        state.put(conn, _KEY, _entry(kept))


def warn_of_name_changes(
    state: SqlState[Conn], conn: Conn, versions: Sequence[NameVersion]
) -> None:
    """Log each change since the last call by any relay of the journal, and store the versions."""
    if not versions or (stored := state.get(conn, _KEY)) == (entry := _entry(versions)):
        return
    known, journal = json.loads(stored or "{}"), state.display_name
    for key, name, version in versions:
        if known.get(key, version) != version:
            _log.warning("table_maybe_swapped", journal=journal, changed=name, hint=_HINT)
    state.update(conn, lambda _: {_KEY: entry})


def _entry(versions: Sequence[NameVersion]) -> str:
    return json.dumps({one.key: one.version for one in versions}, sort_keys=True)
