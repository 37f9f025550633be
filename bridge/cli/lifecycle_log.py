"""The first and last log lines of long-running commands."""

from collections.abc import Iterator
from contextlib import contextmanager

from bridge import __version__
from bridge.errors import BridgeError

__all__ = ["log_start", "logged_end"]


def log_start(command: str, port: int | None, **details: object) -> None:
    """Log the start line; `port` is the service port, if one is open."""
    from bridge.logs import get_logger  # noqa: PLC0415 - slow; help does without it

    log = get_logger("bridge.cli")
    log.info("started", command=command, version=__version__, service_port=port, **details)


@contextmanager
def logged_end() -> Iterator[None]:
    """Log ``stopped`` or ``fatal`` on exit, so that log collectors see fatal errors too."""
    from bridge.logs import get_logger  # noqa: PLC0415 - slow; help does without it

    log = get_logger("bridge.cli")
    try:
        yield
    except BridgeError as error:
        log.error(
            "fatal", code=error.code, exit_code=error.exit_code, error=error.what, hint=error.hint
        )
        raise
    except Exception as error:
        what = f"{type(error).__name__}: {error}"
        log.error("fatal", code=BridgeError.code, exit_code=BridgeError.exit_code, error=what)
        raise
    log.info("stopped")
