"""Validate and print a configuration that a command has generated."""

import re
from collections.abc import Iterator, Mapping, Sequence
from io import StringIO
from textwrap import wrap
from typing import Any, Final

from pydantic import ValidationError
from ruamel.yaml import YAML

from bridge.config import Config
from bridge.config.validation_errors import explain
from bridge.config.values import NAME_LENGTH_MAX
from bridge.errors import ConfigError

__all__ = ["app_name", "commented_yaml", "masked_controls", "validated", "yaml_text"]

_COMMENT_WIDTH: Final = 100


def app_name(text: str) -> str:
    """Derive a valid value of ``app`` from any name."""
    return re.sub(r"[^a-z0-9]+", "-", text.lower())[:NAME_LENGTH_MAX].strip("-") or "outbox"


def validated(document: Mapping[str, Any]) -> Config:
    """Return the configuration; raise `ConfigError` with all its problems on one line."""
    try:
        return Config.model_validate(document)
    except ValidationError as error:
        raise ConfigError("; ".join(map(str, explain(error, {})))) from None


def commented_yaml(report: Mapping[str, Sequence[str]], document: Mapping[str, Any]) -> str:
    """Return a document as YAML, after a comment with the report's titles and their items."""
    comment = "".join(f"{line}\n" for line in _comment(report))
    return comment + yaml_text(document)


def yaml_text(document: Mapping[str, Any]) -> str:
    """Return a document as YAML, with its own comments and without folded lines."""
    text = StringIO()
    yaml = YAML()
    yaml.width = 10_000
    yaml.indent(sequence=4, offset=2)
    yaml.dump(document, text)
    return text.getvalue()


def _comment(report: Mapping[str, Sequence[str]]) -> Iterator[str]:
    for title, items in report.items():
        if items:
            yield f"# {title}:"
        for item in items:
            yield from wrap(
                masked_controls(item),
                _COMMENT_WIDTH,
                initial_indent="#   - ",
                subsequent_indent="#     ",
                break_long_words=False,
                break_on_hyphens=False,
            )


def masked_controls(text: str) -> str:
    """Replace each unprintable character, which could end a comment, by ``?``."""
    return "".join(character if character.isprintable() else "?" for character in text)
