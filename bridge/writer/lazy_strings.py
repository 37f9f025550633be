"""Evaluate Django's lazy strings, such as those of `gettext_lazy`, without importing Django."""

import dataclasses
import sys
from collections import deque
from collections.abc import Iterator, Mapping
from copy import copy
from typing import Any

from pydantic import BaseModel

from bridge.writer.events import is_model_class

__all__ = ["is_lazy_string", "without_lazy_strings"]


def is_lazy_string(value: object) -> bool:
    """Return whether this is a `Promise` of a string; it has the methods of its result's class."""
    django = sys.modules.get("django.utils.functional")
    return django is not None and isinstance(value, django.Promise) and hasattr(value, "casefold")


def without_lazy_strings(value: Any) -> Any:
    """Return a copy with its lazy strings evaluated, or the value itself if it has none.

    Models are copied without validation.

    Raises:
        ValueError: it holds an iterator, which a copy cannot repeat.
    """
    if is_lazy_string(value):
        return str(value)
    if isinstance(value, Iterator):
        raise ValueError("an iterator can be read only once")
    if is_model_class(type(value)):
        return _model(value)
    if isinstance(value, Mapping):
        changed = _changed(value)
        return {**value, **changed} if changed else value
    if isinstance(value, list | tuple | deque | set | frozenset):
        items = dict(enumerate(value))
        if changed := _changed(items):
            return getattr(value, "_make", type(value))((items | changed).values())
    return value


def _model(model: Any) -> Any:
    if isinstance(model, BaseModel):
        changed = _changed(dict(model))
        return model.model_copy(update=changed) if changed else model
    names = [field.name for field in dataclasses.fields(model)]
    if changed := _changed({name: getattr(model, name, None) for name in names}):
        model = copy(model)
        for name, value in changed.items():
            object.__setattr__(model, name, value)  # it may be frozen
    return model


def _changed(values: Mapping[Any, Any]) -> dict[Any, Any]:
    return {k: new for k, old in values.items() if (new := without_lazy_strings(old)) is not old}
