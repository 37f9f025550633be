"""Keep a statement on MySQL from waiting for a lock.

MySQL has NOWAIT only for a SELECT, and ends a deadlock the moment that a write begins to wait. So
before a write, *probes* lock its rows with NOWAIT: those that it changes, those with its unique
keys, and those that it refers to. Where they cannot be named, the statement must begin a batch.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from itertools import groupby
from typing import Any, Final, NamedTuple

from bridge.projections.stores.repeats import SmallerBatchesError
from bridge.projections.stores.sql_text import Run, Statement, excerpt, levels, mask, pattern

__all__ = ["Probes"]

_WRITES_NOTHING: Final = pattern(
    r"[\s(]*(?:SELECT|SHOW|EXPLAIN|SET|USE|SAVEPOINT|RELEASE|ROLLBACK)\b|\s*WITH\b.*\bSELECT\b"
)
_WAITING_LOCK: Final = pattern(
    r"\bFOR\s+(?:UPDATE|SHARE)\b (?:\s+OF\s+[\w$]+(?:\s*,\s*[\w$]+)*)?+ (?!\s+(?:NOWAIT|SKIP)\b)"
)
_TABLE: Final = r"(?P<table>(?:[\w$]+\.)?[\w$]++)"
_INSERT: Final = pattern(
    rf"""\s*(?:INSERT|REPLACE) (?:\s+IGNORE)? \s+INTO\s+ {_TABLE} \s*(?:\((?P<columns>\s*)\))?
    \s*VALUES?\s* (?P<rows>(?:\(\s*\)\s*,?\s*)++) (?:(?:AS|ON)\b[^;]*)? [;\s]*"""
)
_CHANGE: Final = pattern(
    rf"""\s*(?:UPDATE|(?P<deletes>DELETE)\s+FROM) \s+ (?P<source>{_TABLE} (?:\s+(?:AS\s+)?[\w$]+)??)
    (?:\s+SET\b(?P<changes>[^;]*?))? (?P<where>\s+WHERE\b[^;]*|) [;\s]*"""
)
_ITEM: Final = re.compile(r"[^,\s](?:[^,]*[^,\s])?")
_ASSIGNMENT: Final = re.compile(r"([\w$]+)\s*=\s*([^,]*[^,\s])")
_PLACEHOLDER: Final = re.compile(r"%%|%s|%\((\w+)\)s")
_CONSTANT: Final = pattern(r"\?+|[-+\d.]+|NULL")

_OF_TABLE: Final = "table_schema = COALESCE(%s, DATABASE()) AND table_name = %s"
_COLUMNS: Final = f"""
SELECT column_name FROM information_schema.columns WHERE {_OF_TABLE} ORDER BY ordinal_position
"""
_KEYS: Final = f"""
SELECT constraint_name, referenced_table_schema, referenced_table_name, column_name,
       COALESCE(referenced_column_name, column_name)
FROM information_schema.key_column_usage WHERE {_OF_TABLE} ORDER BY 1, 2, 3, ordinal_position
"""
_CHILDREN: Final = """
SELECT 1 FROM information_schema.referential_constraints
WHERE unique_constraint_schema = COALESCE(%s, DATABASE()) AND referenced_table_name = %s
"""

_Span = tuple[int, int]


class _Key(NamedTuple):
    """A unique or foreign key. `probe` lacks only the list of its values."""

    columns: list[str]
    probe: str


class Probes:
    """Serves one transaction, and reads each table's keys once."""

    def __init__(self) -> None:
        self._catalog: dict[Statement, Sequence[Any]] = {}

    def lock_rows(self, sql: str, all_values: Sequence[Any], run: Run) -> str:
        """Run a statement's probes, and return the SQL to run. Raises SmallerBatchesError."""
        masked = mask(sql, "mysql")
        parts = dict(levels(masked))
        if _WRITES_NOTHING.match(parts[0]):
            for clause in reversed(list(_WAITING_LOCK.finditer(masked))):
                sql = f"{sql[: clause.end()]} NOWAIT{sql[clause.end() :]}"
            return sql
        write = _INSERT.fullmatch(parts[0]) or _CHANGE.fullmatch(parts[0])
        if write is None or not all_values:
            raise SmallerBatchesError
        try:
            for probe in self._probes(sql, parts, write, all_values, run):
                run(*probe)
        except Exception as e:  # such as for a missing privilege, which the statement may not need
            raise SmallerBatchesError from e
        return sql

    def _probes(
        self,
        sql: str,
        parts: Mapping[int, str],
        write: re.Match[str],
        all_values: Sequence[Any],
        run: Run,
    ) -> Iterator[Statement]:
        table = sql[slice(*write.span("table"))]
        if write.re is _CHANGE:
            if write["deletes"] and self._look_up(_CHILDREN, table, run):
                raise SmallerBatchesError
            source = sql[slice(*write.span("source"))]
            for values in all_values:
                where, own = excerpt(sql, write.span("where"), values)
                yield f"SELECT 1 FROM {source}{where}\nFOR UPDATE NOWAIT", own
            changes = _ASSIGNMENT.finditer(parts[0], *write.span("changes"))
            rows = [{_name(sql, change.span(1)): change.span(2) for change in changes}]
        else:
            if write["columns"] is None:
                names = [name.lower() for (name,) in self._look_up(_COLUMNS, table, run)]
            else:
                names = [_name(sql, span) for span in _items(parts, write.start("columns"))]
            starts = (at for at in parts if write.start("rows") < at < write.end("rows"))
            outer = (at for at in starts if parts[0][at - 1] == "(")
            rows = [dict(zip(names, _items(parts, at), strict=True)) for at in outer]
        for key in self._keys(table, run):
            if rows[0].keys() >= set(key.columns):
                cells = [[row[column] for column in key.columns] for row in rows]
                listed, own = _listed(sql, cells, all_values)
                yield key.probe.replace("\0", listed), own

    def _keys(self, table: str, run: Run) -> Iterator[_Key]:
        keys = groupby(self._look_up(_KEYS, table, run), lambda row: row[:3])
        for (_, schema, parent), group in keys:
            *_, columns, targets = zip(*group, strict=True)
            source = f"{_quoted(schema)}.{_quoted(parent)}" if parent else table
            found = f"({', '.join(map(_quoted, targets))}) IN (\0)"
            lock = "FOR SHARE NOWAIT" if parent else "FOR UPDATE NOWAIT"
            yield _Key([c.lower() for c in columns], f"SELECT 1 FROM {source} WHERE {found} {lock}")

    def _look_up(self, query: str, table: str, run: Run) -> Sequence[Any]:
        schema, _, name = table.replace("`", "").rpartition(".")
        statement = (query, (schema or None, name))
        if statement not in self._catalog:
            self._catalog[statement] = run(*statement)
        return self._catalog[statement]


def _items(parts: Mapping[int, str], start: int) -> list[_Span]:
    """Return the places of the items in the parenthesis that begins at `start`."""
    return [(start + item.start(), start + item.end()) for item in _ITEM.finditer(parts[start])]


def _listed(sql: str, cells: Sequence[Sequence[_Span]], all_values: Sequence[Any]) -> Statement:
    """Return rows of a statement's values as a list for IN, repeated for each execution."""
    marks = (mark for mark in _PLACEHOLDER.finditer(sql) if mark[0] != "%%")
    parameters = {mark.span(): mark[1] or index for index, mark in enumerate(marks)}

    def text(cell: _Span) -> str:
        if cell in parameters:
            return "%s"
        if not _CONSTANT.fullmatch(mask(sql[slice(*cell)], "mysql")):
            raise SmallerBatchesError  # an expression may have another value the second time
        return sql[slice(*cell)]

    rows = [f"({', '.join(map(text, row))})" for row in cells]
    used = [parameters[cell] for row in cells for cell in row if cell in parameters]
    own = tuple(values[name] for values in all_values for name in used)
    return ", ".join(rows * len(all_values)), None if all_values[0] is None else own


def _name(sql: str, span: _Span) -> str:
    return sql[slice(*span)].strip("`").lower()


def _quoted(name: str) -> str:
    return "`" + name.replace("`", "``").replace("%", "%%") + "`"
