"""Find the tables that a statement writes to."""

import re
from collections.abc import Iterator
from typing import Final

__all__ = ["is_own", "written_tables"]

_PART: Final = r"""(?:"[^"`.\0]{1,100}"|`[^"`.\0]{1,100}`|[^\W\d][\w$]{0,99})"""
_WRITE: Final = re.compile(
    rf"""(?:^|[;()]|\*/)\s*  # so neither FOR UPDATE nor DO UPDATE matches
    (?:(?:INSERT|REPLACE|MERGE)(?:\s+\w+){{0,2}}?\s+INTO
      |UPDATE(?:\s+(?:ONLY|IGNORE|OR\s+\w+))?
      |DELETE(?:\s+{_PART})??\s+FROM(?:\s+ONLY)?)
    \s+(?!SET\b)({_PART}(?:\.{_PART})?)""",
    re.IGNORECASE | re.MULTILINE | re.VERBOSE,
)


def written_tables(sql: object, vendor: str) -> Iterator[str]:
    """Yield the targets of INSERT, UPDATE, DELETE and MERGE. Some names may not be tables."""
    for name in _WRITE.findall(sql) if isinstance(sql, str) else ():
        yield ".".join(
            part.strip('"`') if part[0] in '"`' or vendor == "mysql" else part.lower()
            for part in name.split(".")
        )


def is_own(table: str) -> bool:
    """Return whether it is one of the tables that bridge's migrations create."""
    name = table.rpartition(".")[2]
    return name in ("bridge_events", "bridge_state") or name.startswith("bridge_projection_")
