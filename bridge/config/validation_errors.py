"""Translates pydantic's validation errors into messages about configuration keys."""

import difflib
import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from pydantic import ValidationError
from pydantic_core import ErrorDetails

from bridge.config.key_paths import fields_at, known_paths
from bridge.config.problems import KeyPath, Problem, dotted, suggestion
from bridge.config.properties import REFUSED
from bridge.config.section import VIOLATIONS
from bridge.redact import MASK, is_secret_name

__all__ = ["explain"]

_EXPECTED: Final = {
    "string_type": "text (put numbers, true and null in quotes)",
    "int_type": "a whole number, without quotes or leading zeros",
    "bool_type": "true or false, without quotes",
    "tuple_type": "a list",
    "path_type": "the path of a file",
    "model_type": "a mapping of keys",
    "mapping_type": "a mapping of keys",
    "dict_type": "a mapping of keys",
}
# Looking for a similar key takes milliseconds, and the wrong file can have thousands of keys.
_EXPLAINED_MAX: Final = 100
# A longer number under the wrong key may be a password.
_QUOTED_DIGITS_MAX: Final = 4
_WORD: Final = re.compile(r"[\w.-]+")
_KEYWORD: Final = re.compile(r"[a-z][a-z_.-]{0,39}")
_PROPERTY: Final = re.compile(r"[a-z]+([._][a-z]+[0-9]*)+|debug", re.IGNORECASE)
_PROPERTY_SECTIONS: Final = (("kafka", "properties"), ("kafka", "property_files"))


def explain(error: ValidationError, origins: Mapping[KeyPath, str]) -> list[Problem]:
    """Convert `error` to problems, without quoting values that may be secret."""
    errors = error.errors()
    found = [
        problem for detail in errors[:_EXPLAINED_MAX] for problem in _problems(detail, origins)
    ]
    more = len(errors) - _EXPLAINED_MAX
    return [*found, Problem(f"and {more} more")] if more > 0 else found


def _problems(details: ErrorDetails, origins: Mapping[KeyPath, str]) -> Iterator[Problem]:
    path = tuple(str(part) for part in details["loc"] if part != "[key]")
    if details["type"] == VIOLATIONS:
        for key, what in details["ctx"]["violations"]:
            yield Problem(what, _shown((*path, *key)), _nearest_origin((*path, *key), origins))
    else:
        yield Problem(
            _what(details, path), _shown_key(details, path), _nearest_origin(path, origins)
        )


def _shown_key(details: ErrorDetails, path: KeyPath) -> KeyPath:
    """Mask a key that may be a misplaced secret; the line number still locates it."""
    if details["type"] == "extra_forbidden":
        # An unquoted comma inside { } turns the rest of a password into a key without a value.
        is_keyword = bool(_KEYWORD.fullmatch(path[-1])) and details["input"] is not None
        harmless = is_keyword or _is_near(path[-1], (known[-1] for known in known_paths(("",))))
    else:
        harmless = details["loc"][-1:] != ("[key]",) or bool(_WORD.fullmatch(path[-1]))
    return _shown(path) if harmless else (*path[:-1], MASK)


def _shown(path: KeyPath) -> KeyPath:
    """Mask the name of a Kafka property that does not look like one."""
    if path[:-1] in _PROPERTY_SECTIONS and path[-1] not in REFUSED:
        return path if _PROPERTY.fullmatch(path[-1]) else (*path[:-1], MASK)
    return path


def _is_near(word: str, candidates: Iterable[str]) -> bool:
    """Detect a misspelling of a known word, which is safe to quote."""
    if not _WORD.fullmatch(word):
        return False
    return bool(difflib.get_close_matches(word.lower(), list(candidates), n=1, cutoff=0.75))


def _nearest_origin(path: KeyPath, origins: Mapping[KeyPath, str]) -> str | None:
    """Return where the key was given, or for one that is absent the section it belongs to."""
    for depth in range(len(path), 0, -1):
        if path[:depth] in origins:
            return origins[path[:depth]]
    return None


def _what(details: ErrorDetails, path: KeyPath) -> str:
    kind, value = details["type"], details["input"]
    context = details.get("ctx", {})
    match kind:
        case "bridge":
            return details["msg"]
        case "missing":
            return "is required"
        case "extra_forbidden":
            return f"unknown key; {_meant(path)}"
        case "too_short":
            return "must not be empty"
        case "greater_than_equal":
            return f"must be at least {context['ge']}, got {value}"
        case "less_than_equal":
            return f"must be at most {context['le']}, got {value}"
        case "literal_error":
            choices = context["expected"]
            if not isinstance(value, str):
                return f"expected {choices}, got {_type_name(value)}"
            is_typo = _is_near(value, re.findall(r"'([^']+)'", choices))
            return f"expected {choices}" + (f", got {value}" if is_typo else "")
    expected = _EXPECTED.get(kind)
    return details["msg"] if expected is None else f"expected {expected}, got {_type_name(value)}"


def _meant(path: KeyPath) -> str:
    """Suggest the same key in another section, or else the closest key in this one."""
    journal = path[1] if path[0] == "journals" and len(path) > 1 else "NAME"
    same = [dotted(known) for known in known_paths((journal,)) if known[-1] == path[-1]]
    if same:
        return f"did you mean {' or '.join(same)}?"
    if is_secret_name(path[-1]) or path[-1] in ("user", "username"):
        return "credentials belong in a journal's url, or in kafka.properties"
    return suggestion(path[-1], fields_at(path[:-1]) or {})


def _type_name(value: object) -> str:
    """Name the type of a value, and short numbers and booleans themselves."""
    match value:
        case None:
            return "nothing (null)"
        case bool():
            return "true" if value else "false"
        case int() | float():
            return f"the number {value}" if len(str(value)) <= _QUOTED_DIGITS_MAX else "a number"
        case str():
            return "text"
        case dict():
            return "a mapping"
        case list() | tuple():
            return "a list"
    return f"a value of type {type(value).__name__}"
