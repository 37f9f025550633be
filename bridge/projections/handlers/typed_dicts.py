"""Let pydantic validate `typing.TypedDict` on Python 3.11, where it takes only the backport."""

import sys
import typing
from types import GenericAlias, UnionType
from typing import Any, NotRequired, Required, Union, get_args, get_origin, get_type_hints

import typing_extensions

__all__ = ["is_typed_dict", "with_backported_typed_dicts"]

is_typed_dict = typing_extensions.is_typeddict


def with_backported_typed_dicts(kind: Any, outer: tuple[type, ...] = ()) -> Any:
    """Return a type in which each `typing.TypedDict` is replaced, unless it contains itself.

    Raises:
        NameError: an annotation cannot be evaluated.
    """
    if sys.version_info >= (3, 12) or kind in outer:
        return kind
    if typing.is_typeddict(kind):
        fields = {}
        for name, hint in get_type_hints(kind, include_extras=True).items():
            field = with_backported_typed_dicts(hint, (*outer, kind))
            marker: Any = Required if name in kind.__required_keys__ else NotRequired
            fields[name] = field if get_origin(hint) in (Required, NotRequired) else marker[field]
        create: Any = typing_extensions.TypedDict
        backport = create(kind.__name__, fields)
        backport.__pydantic_config__ = getattr(kind, "__pydantic_config__", None)
        return backport
    given = getattr(kind, "__args__", ()) if get_args(kind) else ()  # without Annotated's metadata
    arguments = tuple(with_backported_typed_dicts(hint, outer) for hint in given)
    if arguments == given:
        return kind
    if isinstance(kind, UnionType):
        return Union[arguments]  # noqa: UP007
    if isinstance(kind, GenericAlias):
        return GenericAlias(get_origin(kind), arguments)
    return kind.copy_with(arguments)
