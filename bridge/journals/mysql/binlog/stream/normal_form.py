"""Reduce a logged statement to its meaning, so that patterns can classify it.

The normal form has no comments, empty strings in place of all literals, and no ``SET STATEMENT``
prefix. A quoted name stays in backticks, but as hex digits, so that it cannot look like a keyword.
"""

import re
from functools import cache

__all__ = ["CUT_OFF", "normal_form", "unquoted"]

CUT_OFF = "\0…"
"""Ends a statement of which only the start was read."""

_ANSI_QUOTES = 1 << 2
_NO_BACKSLASH_ESCAPES = 1 << 20
"""Bits of `sql_mode`, as both servers log it with each statement."""

_SET_STATEMENT = re.compile(r"\A(?:\s*SET\s+STATEMENT\b.*?\bFOR\b)+", re.IGNORECASE | re.DOTALL)


def normal_form(statement: str, sql_mode: int = 0) -> str:
    """Return the normal form of a statement that a session with this mode has run."""
    text = statement.removesuffix(CUT_OFF)
    tokens = _tokens(bool(sql_mode & _ANSI_QUOTES), bool(sql_mode & _NO_BACKSLASH_ESCAPES))
    plain = _SET_STATEMENT.sub("", tokens.sub(_replacement, text)).strip()
    return plain + statement[len(text) :]


def unquoted(name: str) -> str:
    """Return the name that an identifier of the normal form stands for."""
    return bytes.fromhex(name[1:-1]).decode() if name.startswith("`") else name


@cache
def _tokens(has_ansi_quotes: bool, has_plain_backslashes: bool) -> re.Pattern[str]:
    """Match names, strings and comments. The last may lack its end, if the statement is cut off."""

    def quoted(quote: str, *, escapes: bool) -> str:
        inner = rf"[^{quote}\\]++|\\.?" if escapes else rf"[^{quote}]++"
        return rf"{quote}(?:{inner}|{quote}{quote})*+(?:{quote}|\Z)"

    name_quotes, string_quotes = ('`"', "'") if has_ansi_quotes else ("`", "'\"")
    names = "|".join(quoted(quote, escapes=False) for quote in name_quotes)
    strings = "|".join(quoted(quote, escapes=not has_plain_backslashes) for quote in string_quotes)
    # The server runs what a versioned comment holds, so only its delimiters go.
    versioned = r"/\*M?!\d*|\*/(?!\*)"
    comments = r"/\*.*?(?:\*/|\Z)|(?:--(?=\s|\Z)|#)[^\n]*"
    return re.compile(f"(?P<name>{names})|(?P<string>{strings})|{versioned}|{comments}", re.DOTALL)


def _replacement(token: re.Match[str]) -> str:
    if quoted := token["name"]:
        quote = quoted[0]
        name = quoted[1:].removesuffix(quote).replace(2 * quote, quote)
        return f" `{name.encode().hex()}` "
    return "''" if token["string"] else " "
