"""Find the tables that a query reads, and write the statements that lock their rows.

This follows parentheses and keywords, and is no parser. It sees neither into views nor into
routines, and a server may refuse what it writes.
"""

import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Final

from bridge.drivers.written_tables import is_own, written_tables
from bridge.projections.stores.sql_text import COMMENT, Statement, excerpt, levels, mask, pattern

__all__ = ["LAST_FORM", "ReadQuery", "overwritten_tables", "query_of"]

_QUERY: Final = pattern(rf"(?:[\s(]|{COMMENT})*+ (?:SELECT|WITH)\b")
_SELECT: Final = pattern(
    r"""\bSELECT\b (?P<columns>.*?) (?<!DISTINCT\s)
    (?P<rows> \bFROM\b (?P<sources>.*?) (?P<where>\bWHERE\b.*?)? )
    (?P<rest> \b(?:GROUP\s+BY|ORDER\s+BY|HAVING|WINDOW|LIMIT|OFFSET|FETCH)\b.*? )?
    (?= \b(?:UNION|INTERSECT|EXCEPT)\b | ; | \Z )"""
)
_SOURCE: Final = pattern(
    r"""(?:\A|,|JOIN\b) \s* (?:ONLY\s+)? (?P<table>(?:[\w$]+\.)* (?P<name>[\w$]++)) (?!\s*[(.])
    (?: \s+ (?:AS\s+)? (?!(?:ON|USING|JOIN|LEFT|RIGHT|INNER|CROSS|FULL|NATURAL)\b)
        (?P<alias>[\w$]+) )?"""
)
_LOCKS: Final = pattern(
    r"\b(?: FOR\s+(?:NO\s+KEY\s+|KEY\s+)?(?:UPDATE|SHARE) | LOCK\s+IN\s+SHARE )\b"
)
_SETS: Final = pattern(r"\b(?:UNION|INTERSECT|EXCEPT)\b")
_TESTED: Final = pattern(r"\b(?:IN|EXISTS|ANY|ALL)\s*\(\Z")
_AGGREGATES: Final = "count|max|min|sum|avg|bool_and|bool_or|group_concat|\\w+_agg"
_AGGREGATE: Final = pattern(rf"\b(?:{_AGGREGATES})\s*\(")
_COUNT: Final = pattern(r"\s*count\s*\([^()]*\)[\s\w]*")
_MERGES_ROWS: Final = pattern(r"\b(?:DISTINCT|OVER|GROUP\s+BY|HAVING)\b")
_SUBQUERY: Final = pattern(r"\s*SELECT\b")
_LEFT: Final = pattern(r"\bLEFT\s+(?:OUTER\s+)?\Z")
_RIGHT_JOIN: Final = pattern(r"\b(?:RIGHT|FULL)\s+(?:OUTER\s+)?JOIN\b")
_BY_RESULT: Final = pattern(r"(?:\bBY|,)\s*[\w$]++(?![.(])")
_UNKNOWN_CALL: Final = pattern(
    rf"""\b(?!(?:{_AGGREGATES}|coalesce|cast|lower|upper|varchar|select|from|join|on|using|where
    |and|or|not|in|any|exists|as|over)\b)\w+\s*\("""
)
_OVERWRITES: Final = pattern(r"\b(?:UPDATE|REPLACE|DELETE)\b")

_CACHED_CHARS: Final = 20_000

LAST_FORM: Final = 2
"""After so many refusals, `ReadQuery.locking` has no other form to offer."""


@dataclass(frozen=True, slots=True)
class _Source:
    """A table of a SELECT. `takes_clause` says whether PostgreSQL lets that SELECT lock it."""

    name: str
    table: str
    alias: str
    takes_clause: bool


@dataclass(frozen=True, slots=True)
class _Select:
    """One SELECT of a query whose rows are worth locking.

    Attributes:
        rows: the span of the clauses that choose them, from FROM on.
        end: the place for a locking clause.
    """

    sources: tuple[_Source, ...]
    rows: tuple[int, int]
    end: int


class ReadQuery:
    """A statement that only reads.

    Attributes:
        tables: the names that it reads from, in lower case and without their schema.
        is_repeatable: it calls no function that may have an effect.
        shape: is the same for queries that differ only in their values.
    """

    def __init__(self, sql: str, masked: str, vendor: str) -> None:
        self._sql, self._vendor = sql, vendor
        self._selects: list[_Select] = []
        self.tables: set[str] = set()
        parts = list(levels(masked))
        outer = _SELECT.search(parts[-1][1])
        for start, level in parts:
            in_columns = outer is not None and start in range(*outer.span("columns"))
            for select in _SELECT.finditer(level):
                self._add(masked, start, select, in_columns=in_columns)
        if _LOCKS.search(masked):  # its author has chosen the rows to lock
            self._selects.clear()
        self.is_repeatable = _UNKNOWN_CALL.search(masked) is None
        self.shape = (frozenset(self.tables), re.sub(r"[\d\s?,]+", "", masked))

    def locking(
        self, tables: Collection[str], values: Any, refusals: int = 0
    ) -> tuple[list[Statement], str]:
        """Return statements to run first, and SQL in place of the query, to lock tables' rows.

        Args:
            refusals: how many forms the server has refused. The first is a clause in the query, the
                second a statement for the rows that it chooses, and the last one for all rows.
        """
        before: list[Statement] = []
        sql, lock = self._sql, "FOR UPDATE" if self._vendor == "mysql" else "FOR NO KEY UPDATE"
        for select in sorted(self._selects, key=lambda select: -select.end):
            sources = [source for source in select.sources if source.name in tables]
            if not sources:
                continue
            if refusals >= LAST_FORM:
                before.append((f"EXPLAIN {sql}", values))  # a query that is wrong must lock nothing
                for source in sources:
                    rows = f"SELECT 1 FROM {source.table} {lock}"
                    before.append((f"SELECT count(*) FROM ({rows}) AS locked", values and ()))
            elif self._vendor == "mysql":
                sql = f"{sql[: select.end]}\n{lock} {sql[select.end :]}"
            elif not refusals and all(source.takes_clause for source in sources):
                aliases = ", ".join(source.alias for source in sources)
                sql = f"{sql[: select.end]}\n{lock} OF {aliases} {sql[select.end :]}"
            else:
                # The query then runs with a newer snapshot, in which the rows are locked.
                rows, own_values = excerpt(self._sql, select.rows, values)
                for source in sources:
                    found = f"ARRAY(SELECT {source.alias}.ctid {rows}\n)"
                    chosen = f"SELECT 1 FROM {source.table} WHERE ctid = ANY({found})"
                    before.append((f"{chosen} {lock}", own_values))
        return before, sql

    def _add(self, masked: str, start: int, select: re.Match[str], *, in_columns: bool) -> None:
        columns = masked[start + select.start("columns") : start + select.end("columns")]
        is_aggregate = _AGGREGATE.search(_own_columns(columns)) is not None
        merges_rows = bool(
            is_aggregate or _MERGES_ROWS.search(select[0]) or _SETS.search(select.string)
        )
        at = start + select.start("sources")
        sources = tuple(self._sources(at, select["sources"], merges_rows=merges_rows))
        self.tables.update(source.name for source in sources)
        if _TESTED.search(masked, 0, start) or _COUNT.fullmatch(columns):
            return  # it returns no value of a row
        if is_aggregate and (in_columns or not select["where"]):
            return  # its rows depend on those of the outer query, or are the whole table
        # A name or a number in ORDER BY may mean a column of the result, which a lock lacks.
        keeps_limit = not merges_rows and not _BY_RESULT.search(select["rest"] or "")
        rows = (start + select.start("rows"), start + select.end(0 if keeps_limit else "rows"))
        self._selects.append(_Select(sources, rows, start + select.end()))

    def _sources(self, start: int, clause: str, *, merges_rows: bool) -> Iterator[_Source]:
        written = self._sql[start:]
        for found in _SOURCE.finditer(clause):
            name, table, alias = (
                written[slice(*found.span(group))] for group in ("name", "table", "alias")
            )
            may_be_null = _RIGHT_JOIN.search(clause) or _LEFT.search(clause, 0, found.start())
            if not is_own(key := name.strip('"`').lower()):
                yield _Source(key, table, alias or name, not (merges_rows or may_be_null))


def _own_columns(columns: str) -> str:
    """Return a list of columns without its subqueries."""
    for start, level in levels(columns):
        if _SUBQUERY.match(level):
            columns = columns[:start] + " " * len(level) + columns[start + len(level) :]
    return columns


def query_of(sql: str, vendor: str) -> ReadQuery | None:
    """Return a statement as a `ReadQuery`, if it is one."""
    if not _QUERY.match(sql):
        return None
    return _query_of(sql, vendor) if len(sql) > _CACHED_CHARS else _cached_query_of(sql, vendor)


def _query_of(sql: str, vendor: str) -> ReadQuery | None:
    masked = mask(sql, vendor)
    if any(written_tables(masked, vendor)):
        return None
    return ReadQuery(sql, masked, vendor)


_cached_query_of = lru_cache(1_024)(_query_of)


def overwritten_tables(sql: str, vendor: str) -> Mapping[str, bool]:
    """Return the tables that a statement writes to, and whether it may change existing rows."""
    names = [table.rpartition(".")[2].lower() for table in written_tables(sql, vendor)]
    return dict.fromkeys(names, _OVERWRITES.search(sql) is not None)
