"""Log named events with fields through the standard library's `logging`."""

import logging
import sys
from collections.abc import Mapping
from typing import Any

from bridge.logs.messages import MESSAGES
from bridge.redact import MASK, is_secret_name, redact

__all__ = ["EventMessage", "Logger", "get_logger", "redact_fields"]


class EventMessage(str):
    """The `msg` of bridge's records: a format string that also holds the event, not redacted."""

    event: str
    fields: Mapping[str, object]


class Logger:
    """Emits records that read ``event: message key=value …`` with a plain formatter.

    A record has the attribute `event`, and one for each field whose name is still free. Secrets are
    masked. The field `exc_info` is that of `logging`. structlog's global configuration belongs to
    the application, so it is not used.
    """

    def __init__(self, logger: logging.Logger, fields: Mapping[str, object]) -> None:
        self._logger = logger
        self._fields = fields

    def bind(self, **fields: object) -> Logger:
        """Return a logger that adds `fields` to every record."""
        return Logger(self._logger, {**self._fields, **fields})

    def debug(self, event: str, /, **fields: object) -> None:
        self._log(logging.DEBUG, event, fields)

    def info(self, event: str, /, **fields: object) -> None:
        self._log(logging.INFO, event, fields)

    def warning(self, event: str, /, **fields: object) -> None:
        self._log(logging.WARNING, event, fields)

    def error(self, event: str, /, **fields: object) -> None:
        self._log(logging.ERROR, event, fields)

    def _log(self, level: int, event: str, fields: dict[str, Any]) -> None:
        logger = self._logger
        if not logger.isEnabledFor(level):
            return
        error = fields.pop("exc_info", None)
        if error and not isinstance(error, BaseException):
            error = sys.exception()
        exc_info = (type(error), error, error.__traceback__) if error else None
        text = f"{event}: {MESSAGES[event]}" if event in MESSAGES else event
        message = EventMessage(text.replace("%", "%%") + "%s")
        message.event, message.fields = event, {**self._fields, **fields}
        shown = redact_fields(message.fields)
        pairs = "".join(f" {key}={value!r}" for key, value in shown.items())
        path, line, function, _ = logger.findCaller(stacklevel=3)
        record = logger.makeRecord(
            logger.name, level, path, line, message, (pairs,), exc_info, function
        )
        # Not `extra`, which raises for a name that `logging` or a record factory uses.
        for key, value in {"event": event, **shown}.items():
            if not hasattr(record, key):
                setattr(record, key, value)
        logger.handle(record)


def get_logger(name: str) -> Logger:
    """Return a logger that writes to `logging.getLogger(name)`."""
    return Logger(logging.getLogger(name), {})


def redact_fields(fields: Mapping[str, object]) -> dict[str, object]:
    """Return the fields as JSON values with their secrets masked, however deeply nested."""
    return {key: _clean(str(key), value) for key, value in fields.items()}


def _clean(key: str, value: object) -> object:
    if is_secret_name(key):
        return MASK
    match value:
        case None | bool() | int() | float():
            return value
        case dict():
            return {k: _clean(str(k), v) for k, v in value.items()}
        case list() | tuple() | set() | frozenset():
            return [_clean("", item) for item in value]
        case _:
            # The renderer would print its repr after redaction has run.
            return redact(value if isinstance(value, str) else repr(value))
