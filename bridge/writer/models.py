"""Write a model as JSON and read it back, so that a handler gets the values that were appended."""

from collections.abc import Mapping
from functools import cached_property, lru_cache
from typing import Any

from pydantic import TypeAdapter

from bridge.writer.aliases import AliasTranslator
from bridge.writer.lazy_strings import without_lazy_strings

__all__ = ["ModelCodec", "codec_of"]


class ModelCodec:
    """Converts between the instances of one class and JSON. Raises pydantic's errors."""

    def __init__(self, model: Any) -> None:
        self._model = model
        self._adapter: TypeAdapter[Any] = TypeAdapter(model)
        self.schema: Mapping[str, Any] = dict(self._adapter.core_schema)

    def dump(self, instance: object) -> object:
        """Return an instance as JSON values, with serialization aliases. Nothing is validated."""
        try:
            return self._dump(instance)
        except ValueError:
            # Only now, because a serializer of the model may want a lazy string as it is.
            if (evaluated := without_lazy_strings(instance)) is instance:
                raise
        return self._dump(evaluated)

    def parse(self, payload: bytes) -> Any:
        """Validate a payload whose keys are those of `dump`, or the model's validation aliases."""
        if self._aliases.is_needed:
            payload = self._aliases.translate(payload)
        if getattr(self._model, "model_config", {}).get("table"):  # SQLModel would not validate
            return self._model.model_validate(codec_of(dict).parse(payload))
        return self._adapter.validate_json(payload)

    @cached_property
    def _aliases(self) -> AliasTranslator:
        return AliasTranslator(self.schema)

    def _dump(self, instance: object) -> object:
        return self._adapter.dump_python(
            instance, mode="json", by_alias=True, round_trip=True, warnings="error"
        )


@lru_cache(maxsize=1024)
def codec_of(model: type) -> ModelCodec:
    """Return the codec of a class. Raises pydantic's errors."""
    return ModelCodec(model)
