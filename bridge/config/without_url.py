"""Journals whose URL a process is not given, so that it needs none of their secrets.

They stay in the configuration: projections read their topics, and other journals must not use
those topics' names.
"""

from collections.abc import Mapping
from typing import Annotated, Final, Self

from pydantic import Field, ValidatorFunctionWrapHandler, WrapValidator, model_validator

from bridge.config.env_source import WITHOUT_URL
from bridge.config.journal import Journal
from bridge.config.models import Config
from bridge.config.values import Name
from bridge.errors import ConfigError

__all__ = ["NO_URL", "PartialConfig"]

NO_URL: Final = object()
"""The value of a journal's `url` that makes `PartialConfig` skip its `url` and `url_file`."""


class _JournalWithoutUrl(Journal):
    @model_validator(mode="after")
    def _keys_fit_together(self) -> Self:
        """Leave these rules, which depend on the database, to the processes that connect."""
        return self

    def read_url(self) -> str:
        raise ConfigError(
            f"this process has no URL for a journal that {WITHOUT_URL} lists",
            "choose another one with --journal, or run the command with that journal's secrets: "
            "in its relay's pod, or in the chart's Job with maintenance.journal",
        )


def _without_url(keys: object, validate: ValidatorFunctionWrapHandler) -> object:
    if not isinstance(keys, dict) or keys.get("url") is not NO_URL:
        return validate(keys)
    return _JournalWithoutUrl.model_validate(keys | {"url": None, "url_file": None})


class PartialConfig(Config):
    """A configuration in which journals may have `NO_URL`."""

    journals: Annotated[
        Mapping[Name, Annotated[Journal, WrapValidator(_without_url)]], Field(min_length=1)
    ]
