"""Find a value of a model that its JSON lacks, by comparing the two.

Nothing is validated: validators, `__post_init__` and default factories are the application's code,
which may have effects, and has run when the model was created.
"""

import dataclasses
import math
from collections import deque
from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import lru_cache
from types import UnionType
from typing import Any, Final, NamedTuple, Union, get_args, get_origin, get_type_hints

from pydantic import BaseModel, RootModel
from pydantic.fields import FieldInfo
from pydantic_core import PydanticUndefined

from bridge.writer.events import is_model_class

__all__ = ["first_loss"]

_EMPTY_FACTORIES: Final = (list, dict, set, frozenset, tuple)


class _Field(NamedTuple):
    """A field of a model.

    Attributes:
        key: its name in JSON.
        default: `PydanticUndefined` if it has none, or only the application's factory knows it.
        is_read: False if its class does not take it from JSON.
        is_optional: its `exclude_if` may leave it out.
    """

    key: str
    annotation: object
    default: object
    is_excluded: bool
    is_read: bool = True
    is_optional: bool = False


def first_loss(instance: object, written: object) -> str | None:
    """Name a field that a handler would get with another value, and the reason.

    Args:
        written: the instance as JSON values.
    """
    with suppress(Exception):  # comparing the application's values must not fail its write
        for path, why in _losses(instance, written, None, {}):
            return f"{'.'.join(path) or 'the model'} {why}"
    return None


_Losses = Iterator[tuple[tuple[str, ...], str]]


def _losses(value: Any, written: Any, declared: object, config: Mapping[str, Any]) -> _Losses:
    if value is None or isinstance(value, str | int):
        return
    if isinstance(value, RootModel):
        root = _fields_of(type(value))["root"]
        yield from _losses(value.root, written, root.annotation, value.model_config)
    elif is_model_class(type(value)):
        if isinstance(written, dict):  # else a serializer has converted it on purpose
            yield from _model_losses(value, written, declared, config)
    elif isinstance(value, Mapping) and isinstance(written, dict):
        if len(written) < len(value) and len(set(map(str, value))) < len(value):
            yield (), "has keys that are the same in JSON"
        yield from _losses(list(value), list(written), None, config)
        yield from _losses(list(value.values()), list(written.values()), declared, config)
    elif isinstance(value, list | tuple | deque | set | frozenset):
        if isinstance(written, list) and len(written) == len(value):
            for item, other in zip(value, written, strict=True):
                yield from _losses(item, other, declared, config)
    elif why := _scalar_loss(value, written, config):
        yield (), why


def _scalar_loss(value: object, written: object, config: Mapping[str, Any]) -> str | None:
    if hasattr(value, "get_secret_value") and isinstance(written, str) and set(written) == {"*"}:
        return "is a secret, which is stored as asterisks"
    if isinstance(value, float) and not math.isfinite(value) and written is None:
        return "is NaN or infinite, which is stored as null"
    stored, read = (config.get(key, "utf8") for key in ("ser_json_bytes", "val_json_bytes"))
    if isinstance(value, bytes) and stored != read:
        return f"is stored as {stored}, and read as {read}"
    return None


def _model_losses(
    model: Any, written: dict[str, Any], declared: object, outer: Mapping[str, Any]
) -> _Losses:
    kind: type = type(model)
    config = getattr(kind, "model_config", getattr(kind, "__pydantic_config__", outer))
    fields, read_as = _fields_of(kind), _read_as(kind, declared)
    if read_as is not kind:
        own = fields.keys() - _fields_of(read_as).keys()
        if not issubclass(kind, read_as) or any(fields[name].key not in written for name in own):
            yield (), f"is {kind.__name__}, read as {read_as.__name__}"
    if base := _written_as_base(model, written):
        yield (), f"is {kind.__name__}, stored as {base.__name__}"
    for name, field in fields.items():
        is_orm_object = hasattr(model, "_sa_instance_state")
        if is_orm_object and not (field.key in written or name in vars(model) or field.is_excluded):
            yield (name,), "is left out, because the ORM has not loaded it"
        value = getattr(model, name, None)
        is_left_out = field.is_excluded or field.is_optional or not field.is_read
        if field.is_read and field.key in written and not field.is_excluded:
            for path, why in _losses(value, written[field.key], field.annotation, config):
                yield (name, *path), why
        elif is_left_out and _is_changed(model, name, field):
            yield (name,), "is left out, and read as its default"
    for key, value in (getattr(model, "model_extra", None) or {}).items():
        for _, why in _losses(value, written.get(key, ""), None, config):
            yield ("*",), why  # an extra key is data


def _written_as_base(model: Any, written: Mapping[str, Any]) -> type | None:
    """Return the base class whose fields alone were written, wherever that class is declared."""

    def keys(kind: type) -> set[str]:
        fields = _fields_of(kind).values()
        return {
            f.key for f in fields if not f.is_excluded and (f.key in written or not f.is_optional)
        }

    kind = type(model)
    if hasattr(model, "_sa_instance_state"):  # it may lack fields for another reason
        return None
    if keys(kind).union(getattr(model, "model_extra", None) or ()) <= written.keys():
        return None
    if getattr(getattr(kind, "__pydantic_decorators__", None), "model_serializers", None):
        return None  # it chooses its keys
    bases = (base for base in kind.__mro__[1:] if is_model_class(base) and base is not BaseModel)
    return next((base for base in bases if keys(base) == written.keys()), None)


def _is_changed(model: object, name: str, field: _Field) -> bool:
    if field.default is PydanticUndefined:
        return isinstance(model, BaseModel) and name in model.model_fields_set
    value = getattr(model, name, field.default)
    try:
        return value is not field.default and bool(value != field.default)
    except Exception:  # noqa: BLE001 - the application's value, such as an array
        return True


def _read_as(kind: type, declared: object) -> type:
    """Return the class that a field with this annotation makes of an instance's JSON."""
    choices = list(_choices(declared))
    for members in choices:
        if kind in members:
            return next(member for member in members if _fields_of(member) == _fields_of(kind))
    return next(
        (member for members in choices for member in members if issubclass(kind, member)), kind
    )


def _choices(annotation: object) -> Iterator[list[type]]:
    """Yield the model classes of each union in an annotation, and each other one by itself."""
    is_union = get_origin(annotation) in (Union, UnionType)
    members = get_args(annotation) if is_union else (annotation,)
    yield [member for member in members if is_model_class(member)]
    for member in members:
        for argument in get_args(member):
            yield from _choices(argument)


@lru_cache(maxsize=1024)
def _fields_of(kind: Any) -> dict[str, _Field]:
    if issubclass(kind, BaseModel):
        return {name: _field(name, i, i.annotation) for name, i in kind.model_fields.items()}
    hints: dict[str, Any] = {}
    with suppress(NameError):  # of a class that is defined in a function
        hints = get_type_hints(kind, include_extras=True)
    fields = {}
    for declared in dataclasses.fields(kind):
        hint = hints.get(declared.name, declared.type)
        given = (declared.default, *getattr(hint, "__metadata__", ()))
        info = next((part for part in given if isinstance(part, FieldInfo)), None)
        field = (
            _field(declared.name, info, hint) if info else _Field(declared.name, hint, None, False)
        )
        if info is not declared.default:
            default = (
                PydanticUndefined if declared.default is dataclasses.MISSING else declared.default
            )
            field = field._replace(default=_default(default, declared.default_factory))
        fields[declared.name] = field._replace(
            is_read=declared.init or hasattr(kind, "__post_init__")
        )
    return fields


def _field(name: str, info: FieldInfo, annotation: object) -> _Field:
    default = _default(info.default, info.default_factory)
    is_optional = getattr(info, "exclude_if", None) is not None
    key = info.serialization_alias or name
    return _Field(key, annotation, default, info.exclude is True, is_optional=is_optional)


def _default(value: object, factory: Any) -> object:
    return factory() if factory in _EMPTY_FACTORIES else value
