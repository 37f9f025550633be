"""Named statements from the `.sql` files of an adapter, and name patterns as their arguments."""

import re
from functools import cache
from importlib.resources import files

__all__ = ["like_pattern", "named_statements"]

_HEADING = re.compile(r"^-- name: (\w+)\n", re.MULTILINE)
_COMMENT_LINES = re.compile(r"^--.*\n?", re.MULTILINE)


@cache
def named_statements(package: str, file: str) -> dict[str, str]:
    """Return the statements of the package's `sql/{file}.sql` by name, without comment lines."""
    text = (files(package) / "sql" / f"{file}.sql").read_text(encoding="utf-8")
    _, *parts = _HEADING.split(text)
    return {
        name: _COMMENT_LINES.sub("", statement).strip().removesuffix(";")
        for name, statement in zip(parts[::2], parts[1::2], strict=True)
    }


def like_pattern(pattern: str) -> str:
    """Return the argument of LIKE for a name in which only ``*`` is a wildcard."""
    return re.sub(r"[\\%_]", r"\\\g<0>", pattern).replace("*", "%")
