"""Expansion of ``${VAR}`` in the values of the configuration file.

It runs on parsed values, so the content of a variable can never change the file's structure.
"""

import re
from collections.abc import Mapping
from typing import Final
from urllib.parse import quote

__all__ = ["REFERENCE_PATTERN", "expand", "referenced"]

_NAME: Final = "[A-Za-z_][A-Za-z0-9_]*"
REFERENCE_PATTERN: Final = rf"\$\{{{_NAME}\}}"
_TOKEN: Final = re.compile(rf"(?P<escape>\$\$\{{)|\$\{{(?:(?P<name>{_NAME})\}})?")
_ESCAPE: Final = "write $${ for a literal ${"


def referenced(template: str) -> list[str]:
    """Return the names of the variables that `template` refers to."""
    return [token["name"] for token in _TOKEN.finditer(template) if token["name"]]


def expand(template: str, environ: Mapping[str, str], *, is_url: bool = False) -> str:
    """Replace each ``${VAR}`` by the variable's value without trailing newlines.

    Args:
        template: a value of the file. ``$${`` stands for a literal ``${``.
        environ: the variables.
        is_url: percent-encode values that land in the user name, the password or a query value.

    Raises:
        ValueError: a variable is unset or a reference is malformed. No value is quoted.
    """
    unset = [name for name in dict.fromkeys(referenced(template)) if name not in environ]
    if unset:
        raise ValueError(
            f"environment variable {', '.join(unset)} is not set: set it, or {_ESCAPE}"
        )

    def replace(token: re.Match[str]) -> str:
        if token["escape"]:
            return "${"
        if not token["name"]:
            raise ValueError(f"expected ${{NAME}}, without a default or a prefix; {_ESCAPE}")
        value = environ[token["name"]].rstrip("\r\n")
        if not is_url:
            return value
        return _encoded(value, template[: token.start()], template[token.end() :])

    return _TOKEN.sub(replace, template)


def _encoded(value: str, before: str, after: str) -> str:
    """Encode `value` as its position in a URL requires. Hosts, paths and whole URLs stay as is."""
    _, scheme_end, authority = before.partition("://")
    if scheme_end and not re.search("[/?@]", authority) and re.match("[^/?]*@", after):
        # Without a colon in the template, the variable holds "user:password".
        has_colon = ":" in authority + after.partition("@")[0]
        parts = [value] if has_colon else value.split(":", 1)
        return ":".join(quote(part, safe="", errors="surrogateescape") for part in parts)
    if "=" in before.partition("?")[2].rpartition("&")[2]:
        return quote(value, safe="/", errors="surrogateescape")
    return value
