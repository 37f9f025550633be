"""Loads the configuration from the file and the environment, and reports all problems at once."""

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Annotated, Final, Self

from pydantic import (
    Field,
    ValidationError,
    ValidatorFunctionWrapHandler,
    WrapValidator,
    model_validator,
)

from bridge.config.env_source import WITHOUT_URL, read_environment
from bridge.config.journal import Journal
from bridge.config.models import Config
from bridge.config.problems import KeyPath, Problem, config_error, suggestion
from bridge.config.validation_errors import explain
from bridge.config.values import Name
from bridge.config.yaml_source import Source, read_yaml
from bridge.errors import ConfigError

__all__ = ["load_config", "load_hosted_config"]


NO_URL: Final = object()
"""The value of a journal's `url` that makes `PartialConfig` skip its `url` and `url_file`."""


def load_config(path: Path | None, environ: Mapping[str, str]) -> Config:
    """Read and check the whole configuration.

    Args:
        path: the YAML file; None takes everything from the environment.
        environ: variables for ``${VAR}`` in the file; those with our prefix override it.

    Raises:
        ConfigError: names every problem that was found, with key, origin and what is expected.
    """
    return load_hosted_config(path, environ, None)


def load_hosted_config(
    path: Path | None, environ: Mapping[str, str], default_url: Callable[[], str] | None
) -> Config:
    """Read the configuration as `load_config` does, inside an application that has a database.

    Args:
        default_url: returns the URL for a journal of layout ``bridge``, if exactly one lacks it.
    """
    file = Source("") if path is None else read_yaml(path, environ)
    journals = file.values.get("journals")
    names = tuple(map(str, journals)) if isinstance(journals, dict) else ()
    environment = read_environment(environ, names, file.variables)
    problems = [*file.problems, *environment.problems]
    if path is None and not environment.values and not problems:
        raise ConfigError(
            "there is no configuration",
            "create bridge.yaml in the working directory, or name a file with -c FILE",
        )
    if path is not None and not file.values and file.problems:
        raise config_error(problems)  # nothing was read, so other problems would be noise
    values = _merged(file.values, environment.values)
    without_url = _journals_without_url(environ, values, problems)
    urls = [("journals", name, key) for name in without_url for key in ("url", "url_file")]
    unused = {*urls, *environment.origins}
    unexpanded = [problem for problem in file.unexpanded if problem.path not in unused]
    problems += unexpanded
    origins: dict[KeyPath, str] = file.origins | environment.origins
    for key, origin in list(origins.items()):
        if key[:-1] == ("kafka", "property_files"):
            origins.setdefault(("kafka", "properties", key[-1]), origin)
    if without_url:
        values = _merged(values, {"journals": {name: {"url": NO_URL} for name in without_url}})
    if default_url and len(lacking := _own_journals_lacking_url(values)) == 1:
        values = _merged(values, {"journals": {lacking[0]: {"url": default_url()}}})
        origins["journals", lacking[0], "url"] = "the application's settings"
    try:
        config = (PartialConfig if without_url else Config).model_validate(values)
    except ValidationError as error:
        # A value that still holds ${VAR} is invalid for that reason alone.
        known = {problem.path for problem in unexpanded}
        problems += [problem for problem in explain(error, origins) if problem.path not in known]
    if problems:
        # Not chained: the validation error keeps the input, secrets included.
        raise config_error(problems)
    return config.with_origins(origins, file.secret_keys - environment.origins.keys())


def _journals_without_url(
    environ: Mapping[str, str], values: Mapping[str, object], problems: list[Problem]
) -> list[str]:
    """Return the journals that `WITHOUT_URL` lists, and add a problem for each unknown name."""
    journals = values.get("journals")
    known = list(map(str, journals)) if isinstance(journals, dict) else []
    listed = environ.get(WITHOUT_URL, "").replace(",", " ").split()
    problems += [
        Problem(f"unknown journal; {suggestion(name, known)}", (), f"environment {WITHOUT_URL}")
        for name in listed
        if name not in known
    ]
    return [name for name in listed if name in known]


def _own_journals_lacking_url(values: Mapping[str, object]) -> list[str]:
    journals = values.get("journals")
    return [
        name
        for name, keys in (journals.items() if isinstance(journals, dict) else ())
        if isinstance(keys, dict)
        and keys.get("layout") == "bridge"
        and not keys.keys() & {"url", "url_file"}
    ]


def _merged(base: Mapping[str, object], over: Mapping[str, object]) -> dict[str, object]:
    merged = dict(base)
    for key, value in over.items():
        below = merged.get(key)
        if isinstance(below, dict) and isinstance(value, dict):
            merged[key] = _merged(below, value)
        else:
            merged[key] = value
    return merged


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
    """A configuration in which journals may have `NO_URL`, so that their secrets are not needed.

    They stay in it: projections read their topics, and other journals must not use those names.
    """

    journals: Annotated[
        Mapping[Name, Annotated[Journal, WrapValidator(_without_url)]], Field(min_length=1)
    ]
