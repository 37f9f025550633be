"""Mask secrets in text before it reaches a terminal, a log or an error.

If the end of a secret is ambiguous, too much is masked rather than too little.
"""

import re

__all__ = ["MASK", "is_secret_name", "redact"]

MASK = "***"

# Every pattern runs in linear time, because log lines may hold long untrusted input.
_SECRET_WORD = (
    r"(?:password|passwd|passphrase|pwd|secret|token|credentials|odbc_connect"
    r"|(?:api|secret|access)[._-]?key|private[._-]?key(?:[._-]pem)?|key[._-]pem"
    r"|(?:jaas|oauthbearer)[._-]config)"
)
_SECRET_NAME = re.compile(rf"{_SECRET_WORD}$", re.IGNORECASE)

_WORD = re.compile(r"\S+")
# From the end of a URL's scheme to the start of its password. One slash is enough, because
# `pathlib` collapses the two of a URL that was mistaken for a path.
_URL_USER = re.compile(r"(?<=\w)://?[^:/]*+:")

# `name=value`, `name: value`, `"name": "value"`, and `name%3Dvalue` inside a URL. A quoted value
# ends at its closing quote, with backslash escapes and doubled quotes inside; ODBC quotes with
# braces. Any other value ends only at white space, because a password may hold a comma, an
# ampersand or a bracket.
_ASSIGNMENT = re.compile(
    rf"({_SECRET_WORD}[\"']?\s*+(?:[=:]|%3D)\s*+)"
    r"(?:\"(?:[^\"\\]|\\.|\"\")*+\"?|'(?:[^'\\]|\\.|'')*+'?|\{(?:[^}]|\}\})*+\S*|\S+)",
    re.IGNORECASE | re.DOTALL,
)

_PRIVATE_KEY = re.compile(
    r"-----BEGIN ([A-Z ]*PRIVATE KEY)-----.*?(?:-----END \1-----|\Z)", re.DOTALL
)


def is_secret_name(name: str) -> bool:
    """Return whether a setting called `name` holds a secret (``sasl.password``, ``API_KEY``, …)."""
    return _SECRET_NAME.search(name) is not None


def redact(text: str) -> str:
    """Replace passwords in URLs, values of secret settings and private keys in `text` by a mask.

    Works on free text; the user name and host of a URL stay readable.
    """
    text = _PRIVATE_KEY.sub(MASK, text)
    if "@" in text:
        text = _WORD.sub(_without_url_password, text)
    return _ASSIGNMENT.sub(rf"\1{MASK}", text)


def _without_url_password(word: re.Match[str]) -> str:
    # A password without percent-encoding may itself hold "@", "/" or ":": it ends at the last "@".
    credentials, at, host = word[0].rpartition("@")
    user = _URL_USER.search(credentials)
    return word[0] if user is None else f"{credentials[: user.end()]}{MASK}{at}{host}"
