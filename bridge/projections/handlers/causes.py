"""Describe a handler's exception without its message, which may quote the payload."""

import sysconfig
import traceback
from collections.abc import Iterator
from pathlib import Path

import bridge
from bridge.drivers.engines import MYSQL_PACKAGES
from bridge.projections.handlers.sessions import flush_location
from bridge.projections.stores.base import ConflictError, HandlerMisuseError, OutOfOrderError
from bridge.records.inbound import MalformedRecordError

__all__ = ["cause_of"]

_NEVER_THE_USERS = (f"{Path(bridge.__file__).parent}/", "<")
_STANDARD_LIBRARY = f"{sysconfig.get_path('stdlib')}/"
_DATABASE_LIBRARIES = (
    "aiosqlite",
    "asyncmy",
    "asyncpg",
    "django",
    "greenlet",
    "psycopg",
    "sqlalchemy",
)
_INSTALLED = ("site-packages", "dist-packages")


def cause_of(error: BaseException) -> str:
    """Return an error's type, the line of the user's code that caused it, and its SQLSTATE."""
    if isinstance(error, HandlerMisuseError | MalformedRecordError | OutOfOrderError):
        return str(error)
    if isinstance(error, ConflictError):
        return error.what
    line, code = flush_location(error) or _users_line(error), next(_database_codes(error), None)
    return type(error).__name__ + (f" at {line}" if line else "") + (f" ({code})" if code else "")


def _users_line(error: BaseException) -> str | None:
    """Return the innermost line outside libraries; the user's package may be installed, too."""
    frames = [
        (frame.f_code.co_filename, str(frame.f_globals.get("__name__")).partition(".")[0], line)
        for frame, line in traceback.walk_tb(error.__traceback__)
    ]
    outside = [
        (file, package, line)
        for file, package, line in frames
        if not file.startswith(_NEVER_THE_USERS)
        and package not in _DATABASE_LIBRARIES
        and not file.endswith(".pyx")  # a compiled driver's path does not show that it is installed
        and (_is_installed(file) or not file.startswith(_STANDARD_LIBRARY))
    ]
    own = [frame for frame in outside if not _is_installed(frame[0])]
    # The first frame outside bridge is the handler's, or that of its decorator.
    own = own or [frame for frame in outside if frame[1] == outside[0][1]]
    return f"{Path(own[-1][0]).name}:{own[-1][2]}" if own else None


def _is_installed(file: str) -> bool:
    return any(folder in Path(file).parts for folder in _INSTALLED)


def _database_codes(error: BaseException) -> Iterator[str]:
    seen: list[object] = []
    cause: object = error
    while isinstance(cause, BaseException) and cause not in seen:
        seen.append(cause)
        if type(cause).__module__.partition(".")[0] in MYSQL_PACKAGES:
            yield from (f"error {number}" for number in cause.args[:1] if isinstance(number, int))
        elif state := getattr(cause, "sqlstate", None):
            yield f"SQLSTATE {state}"
        elif name := getattr(cause, "sqlite_errorname", None):
            yield str(name)
        cause = getattr(cause, "orig", None) or cause.__cause__
