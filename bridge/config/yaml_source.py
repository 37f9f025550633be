"""YAML 1.2 to plain values, with the line of every key.

The node graph is read instead of ruamel's constructed objects, because it alone keeps lines and
the text of a scalar as it was written. The constructors also miss a duplicate key beside a merge.
"""

import re
import warnings
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Final

from ruamel.yaml import YAML
from ruamel.yaml.composer import Composer
from ruamel.yaml.error import MarkedYAMLError
from ruamel.yaml.nodes import MappingNode, Node, ScalarNode, SequenceNode
from ruamel.yaml.reader import ReaderError

from bridge.config.key_paths import is_integer, type_at
from bridge.config.problems import KeyPath, Problem
from bridge.config.variables import expand, referenced
from bridge.documents import Budget, LimitError, check_tree, read_limited
from bridge.redact import is_secret_name, redact

__all__ = ["EXTENSION_PREFIX", "Source", "parse_documents", "parse_value", "read_yaml"]

EXTENSION_PREFIX: Final = "x-"
"""Top-level keys with this prefix are ignored, as in Compose files: they hold anchors."""

_TAG: Final = "tag:yaml.org,2002:"
_INTEGER: Final = re.compile(r"[-+]?(?:0|[1-9][0-9]{0,99})")  # `int` refuses very long ones
_FLOAT: Final = re.compile(r"[-+]?(?:\.[0-9]+|[0-9]+(?:\.[0-9]*)?)(?:[eE][-+]?[0-9]+)?")
# librdkafka takes only strings. Parsing a number could change it ("0123", "1e3"), so the text is
# passed on verbatim.
_VERBATIM: Final = ("kafka", "properties")


class Source:
    """Values of one source with the origin of each key, and the problems met on the way.

    Attributes:
        variables: names of the environment variables that its values refer to.
        secret_keys: the keys whose values hold a variable with a secret's name, as ``DB_PASSWORD``.
        unexpanded: values whose variables could not be expanded; an override makes that harmless.
    """

    def __init__(self, name: str) -> None:
        self.name = name
        self.values: dict[str, object] = {}
        self.origins: dict[KeyPath, str] = {}
        self.problems: list[Problem] = []
        self.variables: set[str] = set()
        self.secret_keys: set[KeyPath] = set()
        self.unexpanded: list[Problem] = []

    def line(self, number: int) -> str:
        """Return the origin of something on a line, counted from 1."""
        return f"{self.name} line {number}"


def read_yaml(path: Path, environ: Mapping[str, str] | None = None) -> Source:
    """Read a configuration file and expand its variables; problems are part of the result."""
    source = Source(path.name)
    try:
        with path.open("rb") as file:
            roots = _compose(source, read_limited(file))
    except OSError as error:
        reason = error.strerror or type(error).__name__
        source.problems.append(Problem(f"cannot read {redact(str(path))}: {reason}"))
        return source
    except LimitError as error:
        source.problems.append(Problem(f"the file {error}", origin=source.name))
        return source
    match roots:
        case [MappingNode() as root]:
            source.values = _Reader(source, environ).mapping(root, (), ())
        case [_]:
            what = "expected a mapping of keys at the top of the file"
            source.problems.append(Problem(what, origin=source.name))
        case [_, second, *_]:
            what = "a second YAML document starts here: remove the --- before it"
            source.problems.append(Problem(what, origin=source.line(second.start_mark.line + 1)))
    return source


def parse_documents(source: Source, text: str) -> list[object]:
    """Return the documents of a file, with scalars as they were written; problems go to `source`.

    Raises:
        LimitError: the file is beyond a limit.
    """
    reader = _Reader(source, None, verbatim=())
    return [reader.value(root, (), ()) for root in _compose(source, text)]


def parse_value(text: str, path: KeyPath = ()) -> object:
    """Read the key at `path` from an environment variable: a YAML scalar, or JSON.

    Raises:
        ValueError: not YAML, or beyond a limit; the message does not quote the text, which may be
            a secret.
    """
    if text.startswith("*"):
        return text  # a glob: there is no anchor that an alias could refer to
    source = Source("")
    roots = _compose(source, f"value: {text}" if text.strip() else "value: ''")
    if len(roots) == 1 and isinstance(roots[0], MappingNode) and len(roots[0].value) == 1:
        value = _Reader(source, None).value(roots[0].value[0][1], path, ())
        if not source.problems:
            return value
    raise ValueError("is neither a YAML scalar nor JSON")


class _CountingComposer(Composer):
    """Stops at a limit, long before a large or deep file is parsed to its end."""

    def __init__(self, loader: Any = None) -> None:
        super().__init__(loader)
        self._budget = Budget()

    def compose_node(self, parent: Any, index: Any) -> Any:
        with self._budget.value():
            return super().compose_node(parent, index)


def _content(node: Node) -> str | Iterable[Node]:
    if isinstance(node, MappingNode):
        return [part for entry in node.value for part in entry]
    content: str | list[Node] = node.value
    return content


def _compose(source: Source, content: bytes | str) -> list[Node]:
    """Return the documents that are not empty, or add a problem to `source`. Raises LimitError."""
    parser = YAML(typ="safe", pure=True)
    parser.Composer = _CountingComposer
    try:
        # The warning about a reused anchor quotes lines of the file.
        with warnings.catch_warnings(action="ignore"):
            roots = [root for root in parser.compose_all(content) if _tag(root) != f"{_TAG}null"]
    except MarkedYAMLError as error:
        source.problems.append(_syntax_problem(source, error))
        return []
    except ReaderError as error:
        what = f"not YAML: unreadable character at offset {error.position}; save the file as UTF-8"
        source.problems.append(Problem(what, origin=source.name))
        return []
    except LimitError:
        raise
    except AssertionError, OverflowError, ValueError:  # ruamel has no error of its own for these
        what = r"not YAML: a %YAML directive or a \U escape is out of range"
        source.problems.append(Problem(what, origin=source.name))
        return []
    budget = Budget(" with its aliases expanded")
    for root in roots:
        check_tree(root, _content, budget)
    return roots


def _syntax_problem(source: Source, error: MarkedYAMLError) -> Problem:
    what, mark = f"not YAML: {_unquoted(error.problem)}", error.problem_mark
    if mark is None:
        return Problem(what, origin=source.name)
    before, found = mark.buffer[: mark.pointer], mark.buffer[mark.pointer]
    if (before + found).endswith("${"):
        what += "; inside [ ] and { }, put a value with ${NAME} in quotes"
    elif found == "\t":
        what = "not YAML: found a tab; indent with spaces"
    elif ":\N{NO-BREAK SPACE}" in before:
        what += "; a colon before this is followed by a no-break space, not by a space"
    return Problem(what, origin=source.line(mark.line + 1))


def _unquoted(problem: str | None) -> str:
    """Remove quoted file content, except single characters: an alias may be a password."""
    return re.sub(r"(['\"]).{2,}\1", "…", problem or "syntax error")


class _Reader:
    """Turns nodes into plain values. Without `environ`, ``${VAR}`` is left as it is.

    Args:
        verbatim: the scalars below this key stay text.
    """

    def __init__(
        self, source: Source, environ: Mapping[str, str] | None, verbatim: KeyPath = _VERBATIM
    ) -> None:
        self._source = source
        self._environ = environ
        self._verbatim = verbatim

    def mapping(
        self, node: MappingNode, path: KeyPath, parents: tuple[Node, ...]
    ) -> dict[str, object]:
        values: dict[str, object] = {}
        for key, (line, value_node) in self._entries(node, path, parents).items():
            if path or not key.startswith(EXTENSION_PREFIX):
                self._source.origins[*path, key] = self._source.line(line)
                values[key] = self.value(value_node, (*path, key), (*parents, node))
        return values

    def _entries(
        self, node: MappingNode, path: KeyPath, parents: tuple[Node, ...]
    ) -> dict[str, tuple[int, Node]]:
        """Return key → line and value. Own keys win over merged ones, earlier merges over later."""
        own: dict[str, tuple[int, Node]] = {}
        merged: dict[str, tuple[int, Node]] = {}
        for key_node, value_node in node.value:
            line = key_node.start_mark.line + 1
            if not isinstance(key_node, ScalarNode):
                self._complain("a key must be plain text", path, line)
            elif _tag(key_node) == f"{_TAG}merge":
                bases = value_node.value if isinstance(value_node, SequenceNode) else [value_node]
                for base in bases:
                    if isinstance(base, MappingNode) and base not in (*parents, node):
                        merged = self._entries(base, path, (*parents, node)) | merged
                    else:
                        self._complain("<< takes other mappings, as in <<: *name", path, line)
            elif (key := key_node.value) in own:
                what = f"duplicate key, first on line {own[key][0]}: remove one"
                self._complain(what, (*path, key), line)
            else:
                own[key] = line, value_node
        return merged | own

    def value(self, node: Node, path: KeyPath, parents: tuple[Node, ...]) -> object:
        line = node.start_mark.line + 1
        if any(node is parent for parent in parents):
            self._complain("an alias points to its own parent", path, line)
            return None
        if not _tag(node).startswith(_TAG):
            self._complain("YAML tags (!…) are not supported", path, line)
            return None
        if isinstance(node, MappingNode):
            return self.mapping(node, path, parents)
        if isinstance(node, SequenceNode):
            return [self.value(item, path, (*parents, node)) for item in node.value]
        if not isinstance(node, ScalarNode):
            raise TypeError(f"unexpected node {type(node).__name__}")
        value = _scalar(node, verbatim=path[: len(self._verbatim)] == self._verbatim)
        if not isinstance(value, str):
            return value
        value = value.rstrip("\r\n")  # a block scalar ends with a newline
        if self._environ is None or "${" not in value:
            return value
        return self._expanded(value, path, line, self._environ)

    def _expanded(
        self, template: str, path: KeyPath, line: int, environ: Mapping[str, str]
    ) -> object:
        source, names = self._source, referenced(template)
        origin = source.line(line)
        source.variables.update(names)
        try:
            text = expand(template, environ, is_url=(path[0], *path[2:]) == ("journals", "url"))
        except ValueError as error:
            source.unexpanded.append(Problem(str(error), path, origin))
            return template
        if names:
            source.origins[path] = f"{origin}, variable {', '.join(names)}"
        if any(map(is_secret_name, names)):
            source.secret_keys.add(path)
        # The key decides the type, never the content: a password of digits stays a string.
        return int(text) if is_integer(type_at(path)) and _INTEGER.fullmatch(text) else text

    def _complain(self, what: str, path: KeyPath, line: int) -> None:
        self._source.problems.append(Problem(what, path, self._source.line(line)))


def _tag(node: Node) -> str:
    return node.tag or ""


def _scalar(node: ScalarNode, *, verbatim: bool) -> object:
    text: str = node.value
    kind = _tag(node).removeprefix(_TAG)
    if kind == "null":
        return None
    if verbatim:
        return text
    if kind == "bool":
        return text.lower() == "true"
    # Leading zeros, underscores and other bases mean different numbers to different YAML readers,
    # so they stay text, which a numeric key then refuses.
    if kind == "int" and _INTEGER.fullmatch(text):
        return int(text)
    if kind == "float" and _FLOAT.fullmatch(text):
        return float(text)
    return text
