"""Overrides from environment variables: ``BRIDGE_SECTION__KEY``."""

import re
from collections.abc import Collection, Mapping
from typing import Final

from bridge.config.key_paths import fields_at, is_text, known_paths, type_at
from bridge.config.problems import KeyPath, Problem, suggestion
from bridge.config.yaml_source import Source, parse_value

__all__ = ["PREFIX", "WITHOUT_URL", "read_environment", "variable_name"]

PREFIX: Final = "BRIDGE_"
WITHOUT_URL: Final = "BRIDGE_JOURNALS_WITHOUT_URL"
"""Lists the journals, separated by commas, to whose databases this process does not connect."""

_SEPARATOR: Final = "__"
_RESERVED: Final = (
    "BRIDGE_CONFIG",
    "BRIDGE_CACHE",
    "BRIDGE_DEMO_JOURNAL",
    "BRIDGE_JOURNAL",
    "BRIDGE_LOG_LEVEL",
    WITHOUT_URL,
)
_RESERVED_PREFIX: Final = "BRIDGE_TEST_"
# Kubernetes sets these in every pod of a namespace with a Service whose name begins with "bridge".
_SERVICE_LINK: Final = re.compile(
    r"BRIDGE_(\w+_)?(SERVICE_(HOST|PORT(_\w+)?)|PORT(_\d+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?)?)"
)
# The only librdkafka property that may be given and has an underscore in its name.
_UNDERSCORED_PROPERTY: Final = "log_level"
_BROKERS: Final = ("kafka", "bootstrap_servers")


def read_environment(
    environ: Mapping[str, str], journals: tuple[str, ...], referenced: Collection[str] = ()
) -> Source:
    """Read all ``BRIDGE_`` variables, the more specific ones last.

    Args:
        environ: the environment.
        journals: names of the journals in the file, for nearest matches.
        referenced: variables that the file refers to; they need not name a key.
    """
    source = Source("environment")
    seen: dict[KeyPath, str] = {}
    for name in sorted(filter(_is_ours, environ), key=lambda name: (name.count(_SEPARATOR), name)):
        path = _path_of(name)
        if path is None and name in referenced:
            continue
        if path is None:
            known = map(variable_name, known_paths(journals))
            what = f"unknown environment variable; {suggestion(name.upper(), known)}"
            source.problems.append(Problem(what, origin=f"environment {name}"))
        elif path in seen:
            what = f"is also given by {seen[path]}: remove one"
            source.problems.append(Problem(what, path, f"environment {name}"))
        else:
            seen[path] = name
            _take(source, path, name, environ[name].rstrip("\r\n"))
    return source


def variable_name(path: KeyPath) -> str:
    """Return the variable that overrides the key at `path`."""
    return PREFIX + _SEPARATOR.join(re.sub(r"[.\-]", "_", part).upper() for part in path)


def _is_ours(name: str) -> bool:
    upper = name.upper()
    if not upper.startswith(PREFIX) or upper in _RESERVED or upper.startswith(_RESERVED_PREFIX):
        return False
    return _SEPARATOR in name or not _SERVICE_LINK.fullmatch(upper)


def _path_of(name: str) -> KeyPath | None:
    path: KeyPath = ()
    for segment in name[len(PREFIX) :].lower().split(_SEPARATOR):
        key = _key(path, segment)
        if key is None:
            return None
        path = (*path, key)
    return path


def _key(path: KeyPath, segment: str) -> str | None:
    fields = fields_at(path)
    if fields is not None:
        return segment if segment in fields else None
    if not segment:
        return None
    # Variable names can hold neither "-" nor ".", and these names can hold no "_".
    if path == ("journals",):
        return segment.replace("_", "-")
    if path in (("kafka", "properties"), ("kafka", "property_files"), ("topics", "config")):
        return segment if segment == _UNDERSCORED_PROPERTY else segment.replace("_", ".")
    return None  # a tag is case-sensitive: topics.map can only be given as a whole


def _take(source: Source, path: KeyPath, name: str, text: str) -> None:
    origin = f"environment {name}"
    try:
        value = _value(path, text)
    except ValueError as error:
        source.problems.append(Problem(str(error), path, origin))
        return
    here = source.values
    for depth, key in enumerate(path[:-1], 1):
        source.origins.setdefault(path[:depth], origin)
        below = here.get(key)
        if not isinstance(below, dict):
            below = here[key] = {}
        here = below
    here[path[-1]] = value
    _note_origins(source, path, value, origin)


def _value(path: KeyPath, text: str) -> object:
    kind = type_at(path)
    # An IPv6 address starts with a bracket, too.
    is_broker_list = path == _BROKERS and re.match(r"\[(?![0-9A-Fa-f]*:[0-9A-Fa-f]*:)", text)
    if is_broker_list or not is_text(kind):
        return parse_value(text, path)
    return None if text == "null" and type(None) in getattr(kind, "__args__", ()) else text


def _note_origins(source: Source, path: KeyPath, value: object, origin: str) -> None:
    source.origins[path] = origin
    if isinstance(value, dict):
        for key, below in value.items():
            _note_origins(source, (*path, key), below, origin)
