"""Inspect a user's function: its annotations, its kind, and where it is defined."""

import inspect
from annotationlib import Format
from collections.abc import Callable
from functools import partial
from pathlib import Path
from types import NoneType
from typing import Annotated, Any, Final, ForwardRef, TypeAliasType, Union, get_args, get_origin

from sqlalchemy import Connection
from sqlalchemy.ext.asyncio import AsyncConnection, AsyncSession
from sqlalchemy.orm import Session

from bridge.records.inbound import Event

__all__ = [
    "defined_at",
    "is_async",
    "is_generator",
    "is_kind",
    "name_of",
    "resolved",
    "signature_of",
]

_Function = Callable[..., Any]

_FOR_TYPE_CHECKING: Final = {
    kind.__name__: kind for kind in (AsyncConnection, AsyncSession, Connection, Event, Session)
}
"""Names that are understood even if they are imported only under ``if TYPE_CHECKING``."""


def is_kind(function: _Function, test: Callable[[object], bool]) -> bool:
    """Apply a test of `inspect` to a function, a `partial` or a callable object."""
    while isinstance(function, partial):
        function = function.func
    return test(function) or test(type(function).__call__)


def is_async(function: _Function) -> bool:
    """Return whether a function, or the one that it decorates, is `async def`."""
    return any(
        is_kind(candidate, inspect.iscoroutinefunction)
        for candidate in (function, inspect.unwrap(function))
    )


def is_generator(function: _Function) -> bool:
    """Return whether a function contains `yield`, so that calling it runs nothing."""
    kinds = (inspect.isgeneratorfunction, inspect.isasyncgenfunction)
    return any(is_kind(function, kind) for kind in kinds)


def signature_of(function: _Function, *, follow_wrapped: bool = True) -> inspect.Signature:
    """Return a signature, even if an annotation names a class that is not imported at run time."""
    return inspect.signature(
        function, follow_wrapped=follow_wrapped, annotation_format=Format.FORWARDREF
    )


def resolved(annotation: object, function: _Function) -> object:
    """Return the class in a function's annotation, without aliases, `Annotated` and `| None`.

    A string is evaluated with the names of the function's module, except those that an enclosing
    function also defines: its own values cannot be reached, and the module's would be wrong.

    Raises:
        Exception: evaluating the annotation raised this.
    """
    inner = _innermost(function)
    module, hidden = getattr(inner, "__globals__", {}), _enclosing_names(inner)
    names = _FOR_TYPE_CHECKING | {name: module[name] for name in module.keys() - hidden}
    for _ in range(2):  # `from __future__ import annotations` quotes a quoted annotation again
        if isinstance(annotation, str):
            annotation = eval(annotation, names)  # as `typing.get_type_hints` does
    if isinstance(annotation, ForwardRef):
        return resolved(annotation.evaluate(locals=names), function)
    if isinstance(annotation, TypeAliasType):
        return resolved(annotation.__value__, function)
    origin, arguments = get_origin(annotation), get_args(annotation)
    is_optional = origin is Union and arguments[1:] == (NoneType,)
    return resolved(arguments[0], function) if origin is Annotated or is_optional else annotation


def name_of(function: _Function) -> str:
    """Return a function's name, file and line, for a message."""
    return f"{getattr(_innermost(function), '__name__', 'a function')} at {defined_at(function)}"


def defined_at(function: _Function) -> str:
    """Return ``file:line`` of a function's definition."""
    code = getattr(_innermost(function), "__code__", None)
    return f"{Path(code.co_filename).name}:{code.co_firstlineno}" if code else "an unknown line"


def _innermost(function: _Function) -> object:
    while isinstance(function := inspect.unwrap(function), partial):
        function = function.func
    return function if inspect.isroutine(function) else inspect.unwrap(type(function).__call__)


def _enclosing_names(function: object) -> set[str]:
    """Return the local names of the module's function or method that has defined this one."""
    path, is_nested, _ = getattr(function, "__qualname__", "").partition(".<locals>.")
    first, *members = path.split(".")
    outer = getattr(function, "__globals__", {}).get(first) if is_nested else None
    for member in members:
        outer = getattr(outer, member, None)
    code = getattr(outer and inspect.unwrap(outer), "__code__", None)
    return {*code.co_varnames, *code.co_cellvars} if code else set()
