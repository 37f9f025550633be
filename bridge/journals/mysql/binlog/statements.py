"""Classify the SQL statements that the binary log holds as text, by their effect on a journal."""

import re
from collections.abc import Iterator

__all__ = ["rollback_target", "savepoint", "unlogged_change", "writes"]

_BLANK = r"(?:\s|\(|/\*.*?\*/|--[^\n]*\n|#[^\n]*\n)*"
_FLAGS = re.IGNORECASE | re.DOTALL

_SAVEPOINT = re.compile(r"SAVEPOINT\s+(.*)", _FLAGS)
_UNDOES = re.compile(r"ROLLBACK\s+TO\s+(?:SAVEPOINT\s+)?(.*)", _FLAGS)

_NAME = r"(?:`(?:[^`]|``)+`|[\w$]+)"
_TABLE = rf"({_NAME}(?:\s*\.\s*{_NAME})?)"
_WRITES = re.compile(
    _BLANK + r"(?:INSERT|REPLACE|UPDATE|LOAD|SELECT|CALL|DO|WITH|SET\s+STATEMENT)\b", _FLAGS
)
_TARGET = re.compile(
    _BLANK + r"(?:INSERT|REPLACE|UPDATE|LOAD\b.*?\bINTO\s+TABLE)\s+"
    rf"(?:(?:LOW_PRIORITY|HIGH_PRIORITY|DELAYED|IGNORE|INTO)\s+)*{_TABLE}",
    _FLAGS,
)
_RENAME = re.compile(_BLANK + rf"RENAME\b{_BLANK}TABLES?\b", _FLAGS)
_PAIR = re.compile(rf"{_TABLE}\s+(?:WAIT\s+\d+\s+|NOWAIT\s+)?TO\s+{_TABLE}", _FLAGS)
_ALTER = re.compile(
    _BLANK + rf"ALTER\s+(?:ONLINE\s+|IGNORE\s+)*TABLE\s+(?:IF\s+EXISTS\s+)?{_TABLE}(.*)", _FLAGS
)
_NEW_NAME = re.compile(
    rf"\bRENAME\s+(?:TO\s+|AS\s+|=\s*)?(?!(?:COLUMN|INDEX|KEY)\b){_TABLE}", _FLAGS
)
_PARTNER = re.compile(rf"\b(?:WITH|TO)\s+TABLE\s+{_TABLE}", _FLAGS)
_UNLOGGED = re.compile(
    r"\b(?:EXCHANGE\s+PARTITION|IMPORT\s+TABLESPACE|CONVERT\s+(?:TABLE|PARTITION))\b", re.IGNORECASE
)


def writes(statement: str, schema: str, database: str) -> bool:
    """Return whether a statement may insert rows into a journal that are not logged as rows.

    Whichever table it names, a function or a trigger of the journal's database may do so.

    Args:
        schema: the session's database.
        database: the journal's.
    """
    if _WRITES.match(statement) is None:
        return False
    target = _TARGET.match(statement)
    return (_qualified(target[1], schema)[0] if target else schema) == database


def savepoint(statement: str) -> str | None:
    """Return the name of the savepoint that a statement sets, if it does."""
    found = _SAVEPOINT.match(statement)
    return found[1] if found else None


def rollback_target(statement: str) -> str | None:
    """Return the name of the savepoint that a statement rolls back to, if it does."""
    found = _UNDOES.match(statement)
    return found[1] if found else None


def unlogged_change(statement: str, schema: str, table: tuple[str, str]) -> str | None:
    """Return why a table's rows are not all in the log from here on; None if they are.

    The new tables of pt-online-schema-change and gh-ost hold copies only, so they may replace it.

    Args:
        schema: the session's database.
        table: database and name, as the server stores them.
    """
    renames = list(_renames(statement, schema))
    if table in (old for old, _ in renames) and table not in (new for _, new in renames):
        return "was renamed: rows written under its other name are not read"
    copies = re.compile(rf"_+{re.escape(table[1])}_(?:new|gho)")
    for old, new in renames:
        if new == table and old != table and not copies.fullmatch(old[1]):
            return f"was replaced by table {old[1]}, whose rows were not read"
    altered = _ALTER.match(statement)
    if altered and _UNLOGGED.search(altered[2]) and table in _named(altered, schema):
        return "got rows that are not in the binary log"
    return None


def _named(altered: re.Match[str], schema: str) -> set[tuple[str, str]]:
    """Return the altered table, and one that it exchanges rows with."""
    return {_qualified(name, schema) for name in (altered[1], *_PARTNER.findall(altered[2]))}


def _renames(statement: str, schema: str) -> Iterator[tuple[tuple[str, str], tuple[str, str]]]:
    if begin := _RENAME.match(statement):
        for old, new in _PAIR.findall(statement, begin.end()):
            yield _qualified(old, schema), _qualified(new, schema)
    elif (altered := _ALTER.match(statement)) and (new := _NEW_NAME.search(altered[2])):
        yield _qualified(altered[1], schema), _qualified(new[1], schema)


def _qualified(name: str, schema: str) -> tuple[str, str]:
    parts = [
        part[1:-1].replace("``", "`") if part.startswith("`") else part
        for part in re.findall(_NAME, name)
    ]
    return (schema, parts[0]) if len(parts) == 1 else (parts[0], parts[1])
