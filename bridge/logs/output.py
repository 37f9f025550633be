"""Configure the format and destination of the command's log lines. The library never does.

The loggers of libraries use the same format, so librdkafka can be given
``logging.getLogger("bridge.kafka")``.
"""

import logging
import sys
from typing import Final, TextIO

import structlog
from structlog.typing import EventDict, Processor, WrappedLogger

from bridge.logs.logger import EventMessage, redact_fields
from bridge.logs.messages import MESSAGES
from bridge.logs.rate_limit import ClientLogLimit

__all__ = ["bind_process", "configure_logging", "extend_logging", "redact_event"]

_LOGGER: Final = "bridge"
_HANDLER: Final = "bridge-command"
_QUIETER: Final = {
    "cassandra": logging.CRITICAL,  # logs each failure that it raises, and each unreachable node
    "psycopg": logging.ERROR,  # warns while it cleans up after an error that it raises
    "pymysqlreplication": logging.ERROR,  # warns of reconnecting, which bridge prevents
}

_process_fields: dict[str, str] = {}


def bind_process(**fields: str) -> None:
    """Add fields to every line from now on. Unlike context variables they reach every thread."""
    _process_fields.update(fields)


def configure_logging(level: str, stream: TextIO | None = None) -> None:
    """Send all log lines to `stream`, as JSON or, on a terminal, as coloured text.

    Args:
        level: the level of bridge's loggers: debug, info, warning or error. Libraries log only
            warnings and errors, because their debug output may hold payloads.
        stream: defaults to standard error.
    """
    _process_fields.clear()
    handler = _new_handler(sys.stderr if stream is None else stream)
    logging.basicConfig(level=logging.WARNING, handlers=[handler], force=True)
    logging.getLogger(_LOGGER).setLevel(level.upper())
    for library, threshold in _QUIETER.items():
        logging.getLogger(library).setLevel(threshold)
    logging.captureWarnings(True)
    _configure_structlog()


def extend_logging(level: str, *, overrides_level: bool) -> None:
    """Add the command's output to an application's logging, whose handlers and levels stay.

    If the root logger writes to the console, each line is there once: bridge's own in the command's
    format, which programs parse, and all others in the application's.

    Args:
        level: as for `configure_logging`.
        overrides_level: use `level` even if the application has given bridge's logger one.
    """
    _process_fields.clear()
    defaults: dict[str, int | str] = {_LOGGER: level.upper(), **_QUIETER}
    for name, threshold in defaults.items():
        logger = logging.getLogger(name)
        if logger.level == logging.NOTSET or (name == _LOGGER and overrides_level):
            logger.setLevel(threshold)
    root = logging.getLogger()
    root.handlers = [
        handler for handler in root.handlers if handler.name != _HANDLER
    ]  # of an earlier call
    handler = _new_handler(sys.stderr)
    if consoles := [handler for handler in root.handlers if _is_console(handler)]:
        handler.addFilter(_is_own)
        for console in consoles:
            console.addFilter(_is_foreign)
    elif root.level < logging.WARNING:  # meant for the application's handlers; may show payloads
        handler.addFilter(lambda record: record.levelno >= logging.WARNING or _is_own(record))
    root.addHandler(handler)
    logging.captureWarnings(True)
    if not structlog.is_configured():
        _configure_structlog()


def _is_console(handler: logging.Handler) -> bool:
    return getattr(handler, "stream", None) in (sys.stdout, sys.stderr)


def _is_own(record: logging.LogRecord) -> bool:
    return record.name.partition(".")[0] == _LOGGER


def _is_foreign(record: logging.LogRecord) -> bool:
    return not _is_own(record)


def _new_handler(target: TextIO) -> logging.Handler:
    shared = _shared_processors()
    handler = logging.StreamHandler(target)
    handler.name = _HANDLER
    handler.addFilter(ClientLogLimit())
    handler.setFormatter(
        structlog.stdlib.ProcessorFormatter(
            foreign_pre_chain=[_unpack_event, *shared, structlog.stdlib.ExtraAdder(["suppressed"])],
            processors=[
                structlog.stdlib.ProcessorFormatter.remove_processors_meta,
                structlog.processors.format_exc_info,
                _add_context,
                redact_event,
                _renderer(terminal=target.isatty()),
            ],
        )
    )
    return handler


def _configure_structlog() -> None:
    """Serve projections' handlers that log with structlog."""
    structlog.configure(
        processors=[
            structlog.stdlib.filter_by_level,
            *_shared_processors(),
            structlog.stdlib.ProcessorFormatter.wrap_for_formatter,
        ],
        logger_factory=structlog.stdlib.LoggerFactory(),
        wrapper_class=structlog.stdlib.BoundLogger,
    )


def _shared_processors() -> list[Processor]:
    return [
        structlog.contextvars.merge_contextvars,
        structlog.stdlib.add_logger_name,
        structlog.stdlib.add_log_level,
        structlog.stdlib.PositionalArgumentsFormatter(),
        structlog.processors.StackInfoRenderer(),
        structlog.processors.TimeStamper(fmt="iso", utc=True),
    ]


def _unpack_event(_logger: WrappedLogger, _method: str, event: EventDict) -> EventDict:
    """Replace the text of one of bridge's records by its event and fields."""
    message = event["_record"].msg
    if isinstance(message, EventMessage):
        return {**event, **message.fields, "event": message.event}
    return event


def _add_context(_logger: WrappedLogger, _method: str, event: EventDict) -> EventDict:
    """Add the process's fields and a message; a library's line is its own message."""
    name = str(event.get("event"))
    return {"event": name, "message": MESSAGES.get(name, name), **_process_fields, **event}


def _renderer(*, terminal: bool) -> Processor:
    if not terminal:
        return structlog.processors.JSONRenderer(ensure_ascii=False)
    # The plain formatter: the rich one prints local variables, which may hold secrets.
    return structlog.dev.ConsoleRenderer(exception_formatter=structlog.dev.plain_traceback)


def redact_event(_logger: WrappedLogger, _method: str, event: EventDict) -> EventDict:
    """Structlog processor: mask secrets in every value of a log line, however deeply nested."""
    return redact_fields(event)
