"""Validate a JSON payload as a pydantic model or a dataclass. No error quotes the payload."""

from collections.abc import Iterator
from typing import Any

from pydantic import PydanticUndefinedAnnotation, PydanticUserError, TypeAdapter, ValidationError

from bridge.envelope.inbound import Event
from bridge.errors import ConfigError
from bridge.projections.stores.base import HandlerMisuseError

__all__ = ["PayloadParser"]

_PROBLEMS_SHOWN = 5


class PayloadParser:
    """Parses the payloads for one function.

    Args:
        function: its name and location, for messages.

    Raises:
        ConfigError: pydantic cannot validate this class.
    """

    def __init__(self, model: Any, function: str) -> None:
        self.model = model
        self._function = function
        try:
            self._adapter: TypeAdapter[Any] = TypeAdapter(model)
            self._declared = set(_declared_names(dict(self._adapter.core_schema), set()))
        except (PydanticUserError, PydanticUndefinedAnnotation) as e:
            raise ConfigError(
                f"{function}: pydantic cannot validate {model.__name__} ({e.code})",
                "give its fields types that pydantic supports, defined at module level above the "
                "function",
            ) from e

    def parse(self, event: Event) -> object:
        """Return an event's payload as the model. Raises HandlerMisuseError."""
        try:
            return self._adapter.validate_json(event.payload)
        except ValidationError as e:
            problems = [self._describe(one["loc"], one["type"]) for one in e.errors()]
        # Raised outside the `except` block: pydantic's error quotes the payload.
        more = ", …" if len(problems) > _PROBLEMS_SHOWN else ""
        raise HandlerMisuseError(
            f"the payload is not a valid {self.model.__name__} for {self._function}: "
            f"{', '.join(problems[:_PROBLEMS_SHOWN])}{more}"
        )

    def _describe(self, location: tuple[int | str, ...], problem: str) -> str:
        """Name a problem and its field. Any other part of its path may be a key of the payload."""
        path = ".".join(str(part) if part in self._declared else "*" for part in location)
        return f"{path} ({problem})" if path else problem


def _declared_names(schema: object, seen: set[int]) -> Iterator[str]:
    """Yield the names and aliases of all fields in one of pydantic's core schemas."""
    if not isinstance(schema, dict | list | tuple) or id(schema) in seen:
        return
    seen.add(id(schema))
    if isinstance(schema, dict):
        if isinstance(fields := schema.get("fields"), dict):
            yield from fields
        for key in ("name", "validation_alias"):
            if isinstance(name := schema.get(key), str):
                yield name
    for child in schema.values() if isinstance(schema, dict) else schema:
        yield from _declared_names(child, seen)
