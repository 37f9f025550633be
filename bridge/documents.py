"""Limits of the files that users write: the configuration, Avro schemas and connectors.

A few lines of aliases can stand for billions of values, and parsers recurse. So each reader counts
as it goes, and refuses a file before it has cost much time or memory.
"""

import json
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import Any, BinaryIO, Final

__all__ = [
    "BYTES_MAX",
    "DEPTH_MAX",
    "VALUES_MAX",
    "Budget",
    "LimitError",
    "check_tree",
    "parse_json",
    "read_limited",
]


BYTES_MAX: Final = 1_048_576
"""As much as a Kubernetes ConfigMap holds."""

DEPTH_MAX: Final = 100
"""Levels of nesting. An optional record in an Avro schema takes four."""

VALUES_MAX: Final = 20_000
"""Keys and values, with each alias counted as the values that it stands for."""

_TOO_DEEP: Final = f"is nested deeper than the limit of {DEPTH_MAX} levels"


class LimitError(ValueError):
    """A document exceeds a limit. The message names it, and follows the document's name."""


class Budget:
    """Counts the values of one document while they are read.

    Args:
        counting: ends a message about the size, such as " with its aliases expanded".
    """

    def __init__(self, counting: str = "") -> None:
        self._counting = counting
        self._depth = self._values = self._characters = 0

    @contextmanager
    def value(self, characters: int = 0) -> Iterator[None]:
        """Count a value; those that the block counts are nested in it. Raises `LimitError`."""
        self._values += 1
        self._characters += characters
        if self._depth >= DEPTH_MAX:
            raise LimitError(_TOO_DEEP)
        if self._values > VALUES_MAX:
            raise LimitError(f"exceeds the limit of {VALUES_MAX:,} keys and values{self._counting}")
        if self._characters > BYTES_MAX:
            raise LimitError(f"exceeds the limit of {BYTES_MAX:,} bytes{self._counting}")
        self._depth += 1
        try:
            yield
        finally:
            self._depth -= 1


def read_limited(file: BinaryIO) -> bytes:
    """Return a file's content, without reading beyond the limit. Raises `LimitError`."""
    data = file.read(BYTES_MAX + 1)
    if len(data) > BYTES_MAX:
        raise LimitError(f"exceeds the limit of {BYTES_MAX:,} bytes")
    return data


def check_tree[T](root: T, content: Callable[[T], str | Iterable[T]], budget: Budget) -> None:
    """Count a parsed document, and a shared part as often as it is used. Raises `LimitError`.

    Args:
        content: returns a part's text, or the parts in it.
    """
    parents: set[int] = set()

    def count(part: T) -> None:
        found = content(part)
        with budget.value(len(found) if isinstance(found, str) else 0):
            if not isinstance(found, str) and id(part) not in parents:  # the caller reports cycles
                parents.add(id(part))
                for inner in found:
                    count(inner)
                parents.remove(id(part))

    count(root)


def parse_json(data: bytes | str) -> Any:
    """Parse JSON. Raises `LimitError`, or the `ValueError` of `json.loads`."""
    try:
        document = json.loads(data)
    except RecursionError:
        raise LimitError(_TOO_DEEP) from None
    check_tree(document, _json_content, Budget())
    return document


def _json_content(value: object) -> Iterable[object]:
    if isinstance(value, dict):
        return [*value, *value.values()]
    return value if isinstance(value, list) else ()
