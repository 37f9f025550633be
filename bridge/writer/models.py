"""Write a model as JSON and read it back, so that a handler gets the values that were appended."""

import dataclasses
import math
from collections import deque
from collections.abc import Iterator, Mapping
from functools import lru_cache
from typing import Any, NamedTuple

from pydantic import BaseModel, TypeAdapter

from bridge.writer.aliases import AliasTranslator, fields_of, nodes_of
from bridge.writer.events import is_model_class

__all__ = ["ModelCodec", "codec_of"]


class _Difference(NamedTuple):
    path: str
    loss: str | None = None
    """Why the JSON lacks the value. None if a serializer may have converted it on purpose."""


class ModelCodec:
    """Converts between the instances of one class and JSON. Raises pydantic's errors."""

    def __init__(self, model: Any) -> None:
        self._adapter: TypeAdapter[Any] = TypeAdapter(model)
        self.schema: Mapping[str, Any] = dict(self._adapter.core_schema)
        self._aliases = AliasTranslator(self.schema)
        self._excluded = {
            (node["cls"], name)
            for node in nodes_of(self.schema)
            if node["type"] == "dataclass"
            for name, field in fields_of(next(filter(fields_of, nodes_of(node)), node)).items()
            if field.get("serialization_exclude") or field.get("serialization_exclude_if")
        }

    def dump(self, instance: object) -> object:
        """Return an instance as JSON values, with serialization aliases."""
        return self._adapter.dump_python(
            instance, mode="json", by_alias=True, round_trip=True, warnings="error"
        )

    def parse(self, payload: bytes) -> Any:
        """Validate a payload whose keys are those of `dump`, or the model's validation aliases."""
        if self._aliases.is_needed:
            payload = self._aliases.translate(payload)
        return self._adapter.validate_json(payload)

    def silent_change(self, instance: object, values: object, payload: bytes) -> str | None:
        """Name a field that `parse` would return with another value, and the reason.

        Args:
            values: the result of `dump`.
            payload: those values as JSON.
        """
        try:
            read = self.parse(payload)
            differences = list(self._differences(instance, read, ""))
            if not differences:
                return None
            for path, loss in differences:
                if loss is not None:
                    return f"{path[1:] or 'the model'} {loss}"
            if _unordered(self.dump(read)) == _unordered(values):
                return None
        except Exception:  # noqa: BLE001 - validators may raise anything
            # A handler fails on it too, which is not silent. It may be meant for other consumers.
            return None
        paths = dict.fromkeys(one.path[1:] for one in differences)
        return f"validation changes {' or '.join(paths)}"

    def _differences(self, written: Any, read: Any, path: str) -> Iterator[_Difference]:
        if is_model_class(type(written)) and is_model_class(type(read)):
            yield from self._field_differences(written, read, path)
        elif is_model_class(type(written)) and isinstance(read, dict):  # in a field of type Any
            for name, value in _values(written).items():
                if name in read:
                    yield from self._differences(value, read[name], f"{path}.{name}")
        elif isinstance(written, Mapping) and isinstance(read, Mapping):
            same_keys = written.keys() == read.keys()
            if not same_keys:
                yield _Difference(path)
            values = [read[key] for key in written] if same_keys else list(read.values())
            yield from self._differences(list(written.values()), values, path)
        elif isinstance(written, list | tuple | deque) and isinstance(read, list | tuple | deque):
            if len(written) != len(read):
                yield _Difference(path)
                return
            for one, other in zip(written, read, strict=True):
                yield from self._differences(one, other, path)
        elif written != read:
            yield _Difference(path, _loss(written, read))

    def _field_differences(self, written: Any, read: Any, path: str) -> Iterator[_Difference]:
        ours, theirs = _values(written), _values(read)
        related = isinstance(written, type(read)) or isinstance(read, type(written))
        if not related or ours.keys() - theirs.keys():
            yield _Difference(path, f"is {type(written).__name__}, read as {type(read).__name__}")
            return
        for name, value in ours.items():
            if isinstance(read, BaseModel):
                is_default = name not in read.model_fields_set
                shown = name if name in type(read).model_fields else "*"  # an extra key is data
            else:
                is_default, shown = (type(read), name) in self._excluded, name
            for difference in self._differences(value, theirs[name], f"{path}.{shown}"):
                lost = _Difference(f"{path}.{shown}", "is left out, and read as its default")
                yield lost if is_default else difference


@lru_cache(maxsize=1024)
def codec_of(model: type) -> ModelCodec:
    """Return the codec of a class. Raises pydantic's errors."""
    return ModelCodec(model)


def _values(instance: Any) -> dict[str, Any]:
    if isinstance(instance, BaseModel):
        fields = {k: v for k, v in vars(instance).items() if k in type(instance).model_fields}
        return {**(instance.model_extra or {}), **fields}
    return {one.name: getattr(instance, one.name, None) for one in dataclasses.fields(instance)}


def _loss(written: object, read: object) -> str | None:
    if hasattr(written, "get_secret_value"):
        return "is a secret, which is stored as asterisks"
    if isinstance(written, float) and not math.isfinite(written) and read is None:
        return "is NaN or infinite, which is stored as null"
    return None


def _unordered(values: object) -> object:
    """Sort the arrays of JSON values, because a set is written in any order."""
    if isinstance(values, dict):
        return {key: _unordered(one) for key, one in sorted(values.items())}
    return sorted(map(_unordered, values), key=repr) if isinstance(values, list) else values
