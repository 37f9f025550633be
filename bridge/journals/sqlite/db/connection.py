"""Connect to a SQLite file, and translate the driver's errors."""

import os
import sqlite3
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from urllib.parse import quote

from bridge.drivers.failures import outage, refused
from bridge.errors import BridgeError, OperatorError, SetupError
from bridge.journals.sqlite.db.functions import add_functions

__all__ = ["connect", "database_errors", "file_id", "immediate", "path_of", "sqlite_error"]

BUSY_TIMEOUT_S = 5.0
"""How long a relay waits for another process's lock before it backs off and retries."""

_TRY_AGAIN = frozenset(
    {
        sqlite3.SQLITE_BUSY,
        sqlite3.SQLITE_LOCKED,
        sqlite3.SQLITE_IOERR,
        sqlite3.SQLITE_FULL,
        sqlite3.SQLITE_PROTOCOL,
        sqlite3.SQLITE_NOMEM,
        sqlite3.SQLITE_SCHEMA,
        sqlite3.SQLITE_INTERRUPT,
    }
)
_WRONG_FILE = frozenset({sqlite3.SQLITE_NOTADB, sqlite3.SQLITE_CORRUPT})
_ACCESS_DENIED = frozenset(
    {sqlite3.SQLITE_READONLY, sqlite3.SQLITE_PERM, sqlite3.SQLITE_AUTH, sqlite3.SQLITE_CANTOPEN}
)


def path_of(url: str) -> str:
    """Return the absolute path in a ``sqlite:///path`` URL; raise `SetupError` if it has none."""
    # This import takes a third of a command's start-up, and other backends do not need it.
    from sqlalchemy.engine import make_url  # noqa: PLC0415

    database = make_url(url).database
    if not database or database.startswith((":memory:", "file:")):
        raise SetupError(
            "a journal in SQLite must be a file: memory is not shared between processes",
            "write sqlite:////absolute/path/to/file",
        )
    return os.path.abspath(database)


def connect(url: str, timeout_s: float | None = None) -> sqlite3.Connection:
    """Open an existing file; never create one.

    The connection is in autocommit mode, may move between threads, and flushes its commits to disk.

    Args:
        timeout_s: how long to wait for another process's lock; None: `BUSY_TIMEOUT_S`.
    """
    path = path_of(url)
    if not os.path.exists(path):
        raise refused(
            "database-unknown",
            f"SQLite: file {path} does not exist",
            "correct the path in the journal's url, or let the application create the file; an "
            "empty one will do for `bridge init`",
        )
    with database_errors(f"opening {path}"), ExitStack() as on_failure:
        conn = sqlite3.connect(
            f"file:{quote(path)}?mode=rw",
            uri=True,
            timeout=BUSY_TIMEOUT_S if timeout_s is None else timeout_s,
            isolation_level=None,
            check_same_thread=False,
        )
        on_failure.callback(conn.close)
        add_functions(conn)
        # EXTRA also flushes the folder, so that no rollback journal reappears and undoes a commit.
        conn.execute("PRAGMA synchronous = EXTRA")
        on_failure.pop_all()
        return conn


def file_id(path: str) -> tuple[int, int] | None:
    """Return device and inode, which change when the file is replaced; None if it is gone."""
    try:
        status = os.stat(path)
    except FileNotFoundError:
        return None
    return (status.st_dev, status.st_ino)


@contextmanager
def immediate(conn: sqlite3.Connection) -> Iterator[None]:
    """Run the block in a transaction that takes the write lock at its start."""
    conn.execute("BEGIN IMMEDIATE")
    try:
        yield
        conn.execute("COMMIT")
    except BaseException:
        if conn.in_transaction:
            conn.execute("ROLLBACK")
        raise


@contextmanager
def database_errors(doing: str) -> Iterator[None]:
    """Translate the driver's errors into those of `bridge.errors`."""
    try:
        yield
    except sqlite3.Error as e:
        raise sqlite_error(e, doing) from None


def sqlite_error(error: sqlite3.Error, doing: str) -> BridgeError:
    """Classify an error of the driver."""
    what = f"SQLite: {doing}: {error}"
    code = getattr(error, "sqlite_errorcode", None)
    primary = None if code is None else code & 0xFF
    if primary in _TRY_AGAIN or (primary is None and isinstance(error, sqlite3.ProgrammingError)):
        return outage(what, "check the disk, and whether another program holds a lock on the file")
    if primary in _WRONG_FILE:
        return OperatorError(
            what, "the file is damaged or is not a database: restore it", code="database-error"
        )
    if primary in _ACCESS_DENIED:
        hint = "give the relay's user write access to the file and its folder"
        return refused("database-privilege", what, hint)
    if isinstance(error, sqlite3.OperationalError):
        return SetupError(
            what, "run `bridge init`, or correct path, table and layout", code="journal-unfit"
        )
    return OperatorError(
        what, "`bridge check --connect` inspects the journal", code="database-error"
    )
