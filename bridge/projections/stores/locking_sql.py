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

__all__ = ["ReadQuery", "Statement", "overwritten_tables", "query_of", "without_waiting"]

Statement = tuple[str, Any]
"""SQL, and its parameters as the driver takes them."""


def _pattern(text: str) -> re.Pattern[str]:
    return re.compile(text, re.IGNORECASE | re.DOTALL | re.VERBOSE)


_COMMENT: Final = r"/\*.*?\*/ | --[^\n]*"
_ESCAPED_STRING: Final = r"'(?:[^'\\]|\\.)*+'"
_OPAQUE: Final = {
    "postgresql": _pattern(
        rf"""(?P<blank>{_COMMENT}) | (?P<name>"[^"]*") | %\(\w+\)s | \bE{_ESCAPED_STRING}
        | '[^']*' | (?P<tag>\$(?:[a-z_]\w*)?\$).*?(?P=tag)"""
    ),
    "mysql": _pattern(
        rf"""(?P<blank>{_COMMENT} | \#[^\n]*) | (?P<name>`[^`]*` | "[^"]*") | %\(\w+\)s
        | {_ESCAPED_STRING}"""
    ),
}
_QUERY: Final = _pattern(rf"(?:[\s(]|{_COMMENT})*+ (?:SELECT|WITH)\b")
_SELECT: Final = _pattern(
    r"""\bSELECT\b (?P<columns>.*?) (?<!DISTINCT\s)
    (?P<rows> \bFROM\b (?P<sources>.*?) (?P<where>\bWHERE\b.*?)? )
    (?P<rest> \b(?:GROUP\s+BY|ORDER\s+BY|HAVING|WINDOW|LIMIT|OFFSET|FETCH)\b.*? )?
    (?= \b(?:UNION|INTERSECT|EXCEPT)\b | ; | \Z )"""
)
_SOURCE: Final = _pattern(
    r"""(?:\A|,|JOIN\b) \s* (?:ONLY\s+)? (?P<table>(?:[\w$]+\.)* (?P<name>[\w$]++)) (?!\s*[(.])
    (?: \s+ (?:AS\s+)? (?!(?:ON|USING|JOIN|LEFT|RIGHT|INNER|CROSS|FULL|NATURAL)\b)
        (?P<alias>[\w$]+) )?"""
)
_LOCKS: Final = _pattern(
    r"\b(?: FOR\s+(?:NO\s+KEY\s+|KEY\s+)?(?:UPDATE|SHARE) | LOCK\s+IN\s+SHARE )\b"
)
_SETS: Final = _pattern(r"\b(?:UNION|INTERSECT|EXCEPT)\b")
_TESTED: Final = _pattern(r"\b(?:IN|EXISTS|ANY|ALL)\s*\(\Z")
_AGGREGATES: Final = "count|max|min|sum|avg|bool_and|bool_or|group_concat|\\w+_agg"
_AGGREGATE: Final = _pattern(rf"\b(?:{_AGGREGATES})\s*\(")
_COUNT: Final = _pattern(r"\s*count\s*\([^()]*\)[\s\w]*")
_MERGES_ROWS: Final = _pattern(r"\b(?:DISTINCT|OVER|GROUP\s+BY|HAVING)\b")
_SUBQUERY: Final = _pattern(r"\s*SELECT\b")
_LEFT: Final = _pattern(r"\bLEFT\s+(?:OUTER\s+)?\Z")
_RIGHT_JOIN: Final = _pattern(r"\b(?:RIGHT|FULL)\s+(?:OUTER\s+)?JOIN\b")
_BY_RESULT: Final = _pattern(r"(?:\bBY|,)\s*[\w$]++(?![.(])")
_UNKNOWN_CALL: Final = _pattern(
    rf"""\b(?!(?:{_AGGREGATES}|coalesce|cast|lower|upper|varchar|select|from|join|on|using|where
    |and|or|not|in|any|exists|as|over)\b)\w+\s*\("""
)
_OVERWRITES: Final = _pattern(r"\b(?:UPDATE|REPLACE|DELETE)\b")
_CHANGE: Final = _pattern(
    r"""\s* (?: UPDATE\s+(?P<updated>[\w$.\s]+?)\s+SET\b.*?
           | DELETE\s+FROM\s+(?P<deleted>[\w$.\s]+?) )
    (?P<where>\bWHERE\b[^;]*)? [;\s]*"""
)
_ENDS_LOCKING: Final = _pattern(r"\bFOR\s+(?:UPDATE|SHARE)(?:\s+OF\s+[\w$]+)?(?=[;\s]*\Z)")
_POSITIONAL: Final = re.compile("%%|%s")
_NUMBERED: Final = re.compile(r"'[^']*'|\$(\d+)")
"""The placeholders of asyncpg."""

_CACHED_CHARS: Final = 20_000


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
        levels = list(_levels(masked))
        outer = _SELECT.search(levels[-1][1])
        for start, level in levels:
            in_columns = outer is not None and start in range(*outer.span("columns"))
            for select in _SELECT.finditer(level):
                self._add(masked, start, select, in_columns=in_columns)
        if _LOCKS.search(masked):  # its author has chosen the rows to lock
            self._selects.clear()
        self.is_repeatable = _UNKNOWN_CALL.search(masked) is None
        self.shape = (frozenset(self.tables), re.sub(r"[\d\s?,]+", "", masked))

    def locking(self, tables: Collection[str], values: Any) -> tuple[list[Statement], str]:
        """Return statements to run first, and SQL in place of the query, to lock tables' rows."""
        before, sql = [], self._sql
        for select in sorted(self._selects, key=lambda select: -select.end):
            sources = [source for source in select.sources if source.name in tables]
            if not sources:
                continue
            if self._vendor == "mysql":
                sql = f"{sql[: select.end]}\nFOR UPDATE {sql[select.end :]}"
            elif all(source.takes_clause for source in sources):
                aliases = ", ".join(source.alias for source in sources)
                sql = f"{sql[: select.end]}\nFOR NO KEY UPDATE OF {aliases} {sql[select.end :]}"
            else:
                # The query then runs with a newer snapshot, in which the rows are locked.
                rows, own_values = _excerpt(self._sql, select.rows, values)
                for source in sources:
                    found = f"ARRAY(SELECT {source.alias}.ctid {rows}\n)"
                    lock = f"SELECT 1 FROM {source.table} WHERE ctid = ANY({found})"
                    before.append((f"{lock} FOR NO KEY UPDATE", own_values))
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
    for start, level in _levels(columns):
        if _SUBQUERY.match(level):
            columns = columns[:start] + " " * len(level) + columns[start + len(level) :]
    return columns


def query_of(sql: str, vendor: str) -> ReadQuery | None:
    """Return a statement as a `ReadQuery`, if it is one."""
    if not _QUERY.match(sql):
        return None
    return _query_of(sql, vendor) if len(sql) > _CACHED_CHARS else _cached_query_of(sql, vendor)


def _query_of(sql: str, vendor: str) -> ReadQuery | None:
    masked = _masked(sql, vendor)
    if any(written_tables(masked, vendor)):
        return None
    return ReadQuery(sql, masked, vendor)


_cached_query_of = lru_cache(1_024)(_query_of)


def overwritten_tables(sql: str, vendor: str) -> Mapping[str, bool]:
    """Return the tables that a statement writes to, and whether it may change existing rows."""
    names = [table.rpartition(".")[2].lower() for table in written_tables(sql, vendor)]
    return dict.fromkeys(names, _OVERWRITES.search(sql) is not None)


def without_waiting(sql: str, all_values: Collection[Any]) -> tuple[list[Statement], str]:
    """Return statements to run first, and SQL in place of this one, that fail at a locked row.

    MySQL has NOWAIT only for a SELECT, so one goes before an UPDATE or DELETE of a single table.
    """
    level = dict(_levels(_masked(sql, "mysql")))[0]
    if clause := _ENDS_LOCKING.search(level):
        return [], f"{sql[: clause.end()]} NOWAIT{sql[clause.end() :]}"
    change = _CHANGE.fullmatch(level)
    if change is None or not change["where"] or "JOIN" in level[: change.start("where")].upper():
        return [], sql
    table = sql[slice(*change.span("updated" if change["updated"] else "deleted"))]
    filters = (_excerpt(sql, change.span("where"), values) for values in all_values)
    return [(f"SELECT 1 FROM {table} {where}\nFOR UPDATE NOWAIT", v) for where, v in filters], sql


def _masked(sql: str, vendor: str) -> str:
    """Overwrite comments, strings and quoted names, so that no keyword is found in them."""

    def mask(found: re.Match[str]) -> str:
        filler = " " if found["blank"] else "_" if found["name"] else "?"
        return filler * len(found[0])

    return _OPAQUE[vendor].sub(mask, sql)


def _levels(masked: str) -> Iterator[tuple[int, str]]:
    """Yield the start and the text of the whole and of each parenthesis, with inner ones blank."""
    opened: list[tuple[int, list[str]]] = [(0, [])]
    for token in re.finditer(r"[()]|[^()]+", masked):
        if token[0] == "(":
            opened.append((token.end(), []))
        elif token[0] == ")" and len(opened) > 1:
            start, parts = opened.pop()
            yield start, "".join(parts)
            opened[-1][1].append(f"({' ' * (token.start() - start)})")
        else:
            opened[-1][1].append(token[0])
    yield 0, "".join(opened[0][1])


def _excerpt(sql: str, span: tuple[int, int], values: Any) -> Statement:
    """Return a part of a statement, with the parameters that it uses."""
    text = sql[slice(*span)]
    if not values or isinstance(values, Mapping):
        return text, values
    if _POSITIONAL.findall(sql).count("%s") == len(values):
        first, end = (_POSITIONAL.findall(sql, 0, at).count("%s") for at in span)
        return text, tuple(values[first:end])
    own: list[object] = []

    def renumber(placeholder: re.Match[str]) -> str:
        if not placeholder[1]:
            return placeholder[0]
        own.append(values[int(placeholder[1]) - 1])
        return f"${len(own)}"

    return _NUMBERED.sub(renumber, text), tuple(own)
