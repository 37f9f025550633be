"""The base class of configuration sections, and errors for rules that span several keys."""

from collections.abc import Iterable
from typing import Final, Self

from pydantic import BaseModel, ConfigDict, model_validator
from pydantic_core import PydanticCustomError

from bridge.config.problems import KeyPath

__all__ = ["VIOLATIONS", "Section", "Violation", "refuse"]

Violation = tuple[KeyPath, str]
"""A key relative to the section, and what is wrong with it; never holds a secret."""

VIOLATIONS: Final = "bridge_violations"


def refuse(violations: Iterable[Violation]) -> None:
    """Raise one validation error that carries all `violations`, if there are any."""
    found = list(violations)
    if found:
        raise PydanticCustomError(VIOLATIONS, "keys do not fit together", {"violations": found})


class Section(BaseModel):
    """An immutable configuration section that rejects unknown keys and loose types."""

    model_config = ConfigDict(
        frozen=True, strict=True, extra="forbid", hide_input_in_errors=True, validate_default=True
    )

    def overridden_by(self, own: Section | None) -> Self:
        """Return this section with the keys that `own` sets explicitly."""
        if own is None:
            return self
        return self.model_copy(update={key: getattr(own, key) for key in own.model_fields_set})

    @model_validator(mode="before")
    @classmethod
    def _empty_sections_are_absent(cls, data: object) -> object:
        """Treat ``relay:`` with nothing below it, which YAML reads as null, as not given."""
        if not isinstance(data, dict):
            return data
        may_be_empty = {
            name
            for name, field in cls.model_fields.items()
            if isinstance(field.default, Section) or field.default in ({}, ())
        }
        return {k: v for k, v in data.items() if v is not None or k not in may_be_empty}
