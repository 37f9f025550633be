"""What the statements of one transaction do to a read model's tables."""

import re
from collections.abc import Collection
from functools import lru_cache
from typing import Final, Literal, NamedTuple

from bridge.drivers.written_tables import is_own, written_tables
from bridge.errors import SetupError

__all__ = ["Use", "Writes", "bare", "not_transactional", "schema_of"]

type Use = Literal["deleted", "inserted", "updated"]
"""From the weakest to the strongest. A table that is also read counts as updated."""

_ADDS: Final = re.compile(r"\b(?:INSERT|UPDATE|REPLACE|MERGE)\b", re.IGNORECASE)
_CHANGES: Final = re.compile(r"\b(?:UPDATE|REPLACE|MERGE)\s", re.IGNORECASE)
_REMOVES: Final = re.compile(r"\b(?:DELETE|TRUNCATE|DROP|CALL)\s", re.IGNORECASE)
_SOURCES: Final = re.compile(r"""\b(?:FROM|JOIN)\s+([\w$."`]+)""", re.IGNORECASE)
_USE: Final = re.compile(r"\s*USE\s+`?([^`\s;]+)", re.IGNORECASE)
_LONGEST_CACHED: Final = 4_000


class _Statement(NamedTuple):
    tables: tuple[str, ...]
    use: Use
    sources: frozenset[str]
    removes: bool
    enters: str | None


class Writes:
    """Collects a handler's statements, on any thread.

    Args:
        forbidden: the tables whose changes cannot be rolled back.

    Attributes:
        removes: a statement may have deleted rows.
        entered: the database of MySQL's last `USE`.
        refusal: why a statement was refused. The handler may have caught it.
    """

    def __init__(self, vendor: str, forbidden: Collection[str]) -> None:
        self.removes = False
        self.entered: str | None = None
        self.refusal: SetupError | None = None
        self._vendor = vendor
        self._forbidden = forbidden
        self._uses: dict[str, Use] = {}
        self._sources: set[str] = set()

    @property
    def uses(self) -> dict[str, Use]:
        """Each written table, as the statements name it."""
        return {
            table: "updated" if use == "inserted" and bare(table).lower() in self._sources else use
            for table, use in self._uses.items()
        }

    def note(self, sql: str) -> None:
        """Take a statement before it runs. Raises SetupError."""
        parse = _parse_cached if len(sql) <= _LONGEST_CACHED else _parse
        tables, use, sources, removes, enters = parse(sql, self._vendor)
        self.entered = enters or self.entered
        self.removes |= removes
        self._sources |= sources
        for name in tables:
            table = f"{self.entered}.{name}" if self.entered and "." not in name else name
            if table in self._forbidden:
                self.refusal = not_transactional(table)
                raise self.refusal
            self._uses[table] = max(use, self._uses.get(table, use))


def not_transactional(table: str, then: str = "") -> SetupError:
    """Return the refusal of a write to a table of MyISAM or a similar engine."""
    return SetupError(
        f"read model: a write to {table} cannot be rolled back, so events would be applied twice",
        f"run ALTER TABLE {table} ENGINE=InnoDB, also for each table that its triggers write to"
        + then,
        code="unsupported",
    )


def bare(table: str) -> str:
    """Return a table's name without its schema."""
    return table.rpartition(".")[2]


def schema_of(table: str) -> str:
    """Return a table's schema; empty if it is the default one."""
    return table.rpartition(".")[0]


def _parse(sql: str, vendor: str) -> _Statement:
    tables = tuple(table for table in written_tables(sql, vendor) if not is_own(table))
    use: Use = "updated" if _CHANGES.search(sql) else "inserted" if _ADDS.search(sql) else "deleted"
    sources = frozenset(bare(name).strip('"`').lower() for name in _SOURCES.findall(sql))
    entered = _USE.match(sql)
    return _Statement(tables, use, sources, bool(_REMOVES.search(sql)), entered and entered[1])


_parse_cached = lru_cache(maxsize=512)(_parse)
