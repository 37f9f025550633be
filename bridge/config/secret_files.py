"""Reading secrets from files: `url_file` and `kafka.property_files`."""

import os
from collections.abc import Mapping
from pathlib import Path

from bridge.config.properties import property_problems
from bridge.config.section import Violation
from bridge.documents import BYTES_MAX, LimitError, read_limited

__all__ = ["read_property_files", "read_secret"]


def read_secret(path: Path) -> str:
    """Return the content of a file without trailing newlines.

    Raises:
        ValueError: the file is unusable. The message holds neither the content nor the path, which
            may be the secret itself under the wrong key.
    """
    try:
        with Path(os.path.expanduser(path)).open("rb") as file:
            raw = read_limited(file)
    except OSError as error:
        raise ValueError(f"cannot read the file: {error.strerror}{_existing_part(path)}") from None
    except LimitError:
        raise ValueError(f"the file is longer than {BYTES_MAX} bytes") from None
    try:
        text = raw.decode("utf-8-sig")
    except UnicodeDecodeError:
        raise ValueError("the file is not UTF-8 text") from None
    if "\0" in text:
        raise ValueError("the file is not UTF-8 text")
    return text.rstrip("\r\n")


def read_property_files(
    files: Mapping[str, object], properties: Mapping[str, object]
) -> tuple[dict[str, str], list[Violation]]:
    """Return the values of the Kafka properties in `files`, and the problems by property."""
    values: dict[str, str] = {}
    problems: list[tuple[str, str]] = []
    for name, path in files.items():
        if name in properties:
            problems.append((name, "is also set in kafka.properties: remove one"))
        elif name.endswith(".location"):
            problems.append((name, "takes a path, not a file's content: set it in properties"))
        elif isinstance(path, str | Path):  # the model reports any other type
            try:
                values[name] = read_secret(Path(path))
            except ValueError as error:
                problems.append((name, str(error)))
    problems += [(name, "the file is empty") for name, value in values.items() if not value]
    problems += property_problems({name: value for name, value in values.items() if value})
    return values, [(("property_files", name), what) for name, what in problems]


def _existing_part(path: Path) -> str:
    """Name the deepest directory of `path` that exists, which shows a missing mount or a typo."""
    found = next((parent for parent in path.parents if os.path.isdir(parent)), Path())
    return f" (the path exists up to {os.path.abspath(found)})"
