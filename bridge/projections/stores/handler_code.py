"""Tell a renamed handler from that of another projection with the same name.

Names and code change with every release, so the tables decide. Those that a handler's code names
are known before it has had an event, which a copy of a projection that has caught up never gets.
"""

import inspect
import re
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import suppress
from contextvars import ContextVar
from functools import partial
from types import CodeType, FunctionType, MethodType
from typing import Any, Final, NamedTuple

from sqlalchemy import TableClause, TextClause, UpdateBase

from bridge.drivers.written_tables import written_tables
from bridge.projections.stores.writes import bare

__all__ = ["HandlerCode", "running_handler"]

_TABLE: Final = re.compile(r"\w{1,64}(\.\w{1,64})?")
_MAX_ITEMS: Final = 100
_NAMES_IT: Final = " (names the table)"


class HandlerCode(NamedTuple):
    """A handler's module and name, and the strings in its code that may be tables."""

    name: str
    tables: frozenset[str]

    @classmethod
    def of(cls, functions: Collection[Callable[..., Any]]) -> HandlerCode:
        """Inspect a handler, or the functions of a dispatcher."""
        first: Any = inspect.unwrap(next(iter(functions), bool))
        while isinstance(first, partial):
            first = first.func
        module = getattr(first, "__module__", None) or ""
        name = f"{module}:{getattr(first, '__qualname__', type(first).__qualname__)}"
        strings = list(_strings(functions, module.partition(".")[0]))
        written = (table for string in strings for table in written_tables(string, "mysql"))
        return cls(name, frozenset(filter(_TABLE.fullmatch, (*strings, *written))))

    def names(self, table: str) -> bool:
        """Return whether the code names a table."""
        return any(bare(table).lower() == bare(named).lower() for named in self.tables)

    def signature(self, table: str) -> str:
        """Return what is recorded with a table that the handler writes to."""
        return self.name + _NAMES_IT * self.names(table)

    def differs_from(self, writers: Mapping[str, str], *, by_name: bool) -> bool:
        """Return whether the handler with these signatures, by table, may be another one.

        Args:
            by_name: another name suffices, because this one has written only to other tables.
        """
        return not any(map(self.names, writers)) and any(
            signature.endswith(_NAMES_IT) or (by_name and signature != self.name)
            for signature in writers.values()
        )


running_handler: Final = ContextVar[HandlerCode | None]("running_handler", default=None)
"""Set in a worker's task."""


def _strings(functions: Collection[object], package: str) -> Iterator[str]:
    """Yield the strings and table names that some functions refer to, however indirectly."""
    pending: list[Any] = list(functions)
    seen: set[int] = set()
    while pending:
        if id(value := pending.pop()) in seen:
            continue
        seen.add(id(value))
        kind = type(value)  # `isinstance` would evaluate a lazy object
        if kind is str:
            yield value
        elif issubclass(kind, TableClause | TextClause):
            yield value.name if issubclass(kind, TableClause) else value.text
        pending += _parts(value, kind, package)


def _parts(value: Any, kind: type, package: str) -> Iterator[object]:
    """Yield what a value refers to. Only the functions of the handler's package are entered."""
    if kind is FunctionType:
        yield from (vars(value).get("__wrapped__"), *(value.__defaults__ or ()))
        for cell in value.__closure__ or ():
            with suppress(ValueError):  # it has no value yet
                yield cell.cell_contents
        if (value.__module__ or "").partition(".")[0] == package:
            for code in _nested(value.__code__):
                yield from (constant for constant in code.co_consts if constant != value.__doc__)
                yield from map(value.__globals__.get, code.co_names)
    elif kind is MethodType:
        yield from (value.__func__, *getattr(value.__self__, "__dict__", {}).values())
    elif kind in (tuple, list) and len(value) <= _MAX_ITEMS:
        yield from value
    elif kind is partial:
        yield from (value.func, *value.args, *value.keywords.values())
    elif issubclass(kind, UpdateBase):
        yield value.table
    elif issubclass(kind, type):  # a model of SQLAlchemy's or Django's
        yield vars(value).get("__table__")
        yield getattr(vars(value).get("_meta"), "db_table", None)


def _nested(code: CodeType) -> Iterator[CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _nested(constant)
