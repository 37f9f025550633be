"""Classify the SQL statements that the binary log holds as text, by their effect on a journal.

All functions take the `normal_form` of a statement.
"""

import re
from collections.abc import Iterator

from bridge.journals.mysql.binlog.stream.normal_form import CUT_OFF, unquoted
from bridge.journals.mysql.db.table import quoted

__all__ = [
    "exchanged_rows",
    "is_definition",
    "is_delete",
    "may_drop_triggers",
    "plain_target",
    "renamed_columns",
    "rollback_target",
    "savepoint",
    "target_of",
    "unlogged_change",
    "writes",
]

_BLANK = r"[\s(]*"
_FLAGS = re.IGNORECASE | re.DOTALL

_SAVEPOINT = re.compile(r"SAVEPOINT\s+(.*)", _FLAGS)
_UNDOES = re.compile(r"ROLLBACK\s+TO\s+(?:SAVEPOINT\s+)?(.*)", _FLAGS)

_NAME = r"(?:`\w+`|[\w$]+)"
_TABLE = rf"({_NAME}(?:\s*\.\s*{_NAME})?)"
_WRITES = re.compile(_BLANK + r"(?:INSERT|REPLACE|UPDATE|LOAD|SELECT|CALL|DO|WITH)\b", _FLAGS)
_TARGET = re.compile(
    _BLANK + r"(?:INSERT|REPLACE|UPDATE|LOAD\b.*?\bINTO\s+TABLE)\s+"
    rf"(?:(?:LOW_PRIORITY|HIGH_PRIORITY|DELAYED|IGNORE|INTO)\s+)*{_TABLE}",
    _FLAGS,
)
_DELETED = re.compile(
    _BLANK + rf"DELETE\s+(?:(?:LOW_PRIORITY|QUICK|IGNORE)\s+)*FROM\s+{_TABLE}", _FLAGS
)
_MORE_TABLES = re.compile(r"\A\s*[,.]|\bUSING\b", _FLAGS)  # of a DELETE
_DEFINES = re.compile(_BLANK + r"(?:CREATE|ALTER|DROP|RENAME|TRUNCATE)\b", _FLAGS)
_ONE_TABLE = re.compile(rf"\s+(?:(?:AS\s+)?{_NAME}\s+)?SET\b", _FLAGS)
_INDIRECT = re.compile(r"(?<![a-z_$])(?:SELECT|TABLE)\b", _FLAGS)
_CALL = re.compile(r"([\w$.`]+)\s*\(")
_QUALIFIER = re.compile(r"\.\s+")
_BUILT_IN = re.compile(
    "VALUES?|IN|AND|OR|NOT|WHERE|WHEN|THEN|ELSE|IF|IFNULL|NULLIF|COALESCE|CAST|CONVERT|CONCAT"
    "|LOWER|UPPER|LEAST|GREATEST|ROUND|HEX|UNHEX|UUID|NOW|CURRENT_TIMESTAMP|UTC_TIMESTAMP"
    "|UNIX_TIMESTAMP|FROM_UNIXTIME|DATE_ADD|DATE_SUB|LAST_INSERT_ID|NAME_CONST|JSON_OBJECT|JSON_SET",
    re.IGNORECASE,
)
"""Keywords and common functions of the server. Any other name may be a stored function's."""

_NEW_COLUMN = re.compile(
    rf"\bRENAME\s+COLUMN\s+(?:IF\s+EXISTS\s+)?({_NAME})\s+TO\s+({_NAME})"
    rf"|\bCHANGE\s+(?:COLUMN\s+)?(?:IF\s+EXISTS\s+)?({_NAME})\s+({_NAME})",
    _FLAGS,
)
_DROPS = re.compile(
    _BLANK + r"(?:DROP\s+(?:TRIGGER|TABLE|VIEW)|RENAME\s+TABLE|CREATE\s+OR\s+REPLACE)", _FLAGS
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
_EXCHANGE = re.compile(rf"\bEXCHANGE\s+PARTITION\s+({_NAME})", _FLAGS)
_UNLOGGED = re.compile(r"\b(?:IMPORT\s+TABLESPACE|CONVERT\s+TABLE)\b", _FLAGS)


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


def target_of(statement: str, schema: str) -> tuple[str, str] | None:
    """Return the database and name of the first table that a statement writes to, if it has one."""
    target = _TARGET.match(statement) or _DELETED.match(statement)
    return _qualified(target[1], schema) if target else None


def plain_target(statement: str, schema: str) -> tuple[str, str] | None:
    """Return a statement's table if it certainly uses no other table and no stored function."""
    target = _TARGET.match(statement) or _DELETED.match(statement)
    if target is None or statement.endswith(CUT_OFF):
        return None
    rest = statement[target.end() :]
    is_update = re.match(_BLANK + "UPDATE", statement, _FLAGS)
    if _INDIRECT.search(rest) or (is_update and not _ONE_TABLE.match(rest)):
        return None
    if target.re is _DELETED and _MORE_TABLES.search(rest):
        return None
    calls = _CALL.findall(_QUALIFIER.sub(".", rest))
    return _qualified(target[1], schema) if all(map(_BUILT_IN.fullmatch, calls)) else None


def is_definition(statement: str) -> bool:
    """Return whether a statement is DDL, which fires no trigger."""
    return _DEFINES.match(statement) is not None


def is_delete(statement: str) -> bool:
    """Return whether a statement only deletes from its `target_of`."""
    return _DELETED.match(statement) is not None


def may_drop_triggers(statement: str) -> bool:
    """Return whether a table's name may lead to fewer triggers after a statement than before."""
    return _DROPS.match(statement) is not None or any(_renames(statement, ""))


def renamed_columns(statement: str, schema: str, table: tuple[str, str]) -> dict[str, str]:
    """Return the new names that a statement gives to columns of a table; all in lower case."""
    altered = _ALTER.match(statement)
    if altered is None or _qualified(altered[1], schema) != table:
        return {}
    pairs = (filter(None, names) for names in _NEW_COLUMN.findall(altered[2]))
    return {unquoted(old).lower(): unquoted(new).lower() for old, new in pairs}


def savepoint(statement: str) -> str | None:
    """Return the name of the savepoint that a statement sets, if it does."""
    found = _SAVEPOINT.match(statement)
    return unquoted(found[1]) if found else None


def rollback_target(statement: str) -> str | None:
    """Return the name of the savepoint that a statement rolls back to, if it does."""
    found = _UNDOES.match(statement)
    return unquoted(found[1]) if found else None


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


def exchanged_rows(statement: str, schema: str, table: tuple[str, str]) -> str | None:
    """Return SQL for the part of a table whose rows a statement exchanges, if there is one."""
    altered = _ALTER.match(statement)
    if not altered or table not in _named(altered, schema):
        return None
    name = quoted(table[1])
    if _qualified(altered[1], schema) != table:
        return name
    partition = _EXCHANGE.search(altered[2])
    return f"{name} PARTITION ({quoted(unquoted(partition[1]))})" if partition else None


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
    parts = list(map(unquoted, re.findall(_NAME, name)))
    return (schema, parts[0]) if len(parts) == 1 else (parts[0], parts[1])
