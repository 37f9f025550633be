"""Format errors for the service port, which has no authentication: no value of a row is left.

The log has each error in full.
"""

import re
from typing import Final

from bridge.errors import BridgeError
from bridge.redact import redact

__all__ = ["error_json"]

_MAX_MESSAGE: Final = 1_000
_SEE_LOG: Final = "the log has the details"

_ABOUT_ROWS: Final = {
    "event-unsendable": "an event cannot be sent",
    "event-unreadable": "an event cannot be read",
    "event-order": "an entity's events were committed out of order",
    "database-error": "the database has refused a statement",
    "log-unreadable": "an entry of the database's log cannot be read",
    "internal": "an unexpected error has occurred",
}
"""Replacements for the messages in which a server or a parser may quote a row in any way."""

_ABOUT_SERVERS: Final = re.compile(r"kafka-|registry-|topic-|database-(?!error|changed)")
"""The codes whose messages quote hosts, roles, topics and settings."""

_EVENT: Final = re.compile(r"""event ('(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*")/\d*""")
_QUOTE: Final = re.compile(r"""(?<!\w)b?['"]""")
_LIMIT: Final = re.compile(r"\b(?:max\.message\.bytes|relay\.max_\w+|topics\.max_topics)=\d+")


def error_json(error: BridgeError | None) -> dict[str, str | None] | None:
    """Return an error's code, and as much of its message and hint as cannot quote a row."""
    if error is None:
        return None
    if summary := _ABOUT_ROWS.get(error.code):
        limit = _LIMIT.search(error.what)
        message = f"{summary} ({limit[0]})" if limit else summary
        return {"code": error.code, "message": message, "hint": _SEE_LOG}
    # A database may quote a row in the lines after the first.
    message = _without_values(error.what, error.code).partition("\n")[0][:_MAX_MESSAGE]
    hint = error.hint and _without_values(error.hint, error.code)
    return {"code": error.code, "message": message, "hint": hint}


def _without_values(text: str, code: str) -> str:
    """Drop the names of events, and all from the first quote on: bridge quotes each value."""
    text = redact(_EVENT.sub("an event", text))
    quote = None if _ABOUT_SERVERS.match(code) else _QUOTE.search(text)
    return f"{text[: quote.start()]}… ({_SEE_LOG})" if quote else text
