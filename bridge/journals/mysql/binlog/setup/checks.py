"""Check that the server logs every row of a journal, completely and durably."""

from collections.abc import Iterator
from contextlib import closing

from bridge.errors import BridgeError, SetupError
from bridge.journals.log.silence import LogSilence
from bridge.journals.mysql.binlog.events.rows import copied_columns
from bridge.journals.mysql.binlog.events.values import CHARSETS
from bridge.journals.mysql.binlog.gtid_range import end_now, log_status
from bridge.journals.mysql.binlog.stream.changes import Interpreter
from bridge.journals.mysql.binlog.stream.connection import BinlogStream
from bridge.journals.mysql.db.catalog import BINARY_TYPES, INTEGER_TYPES, MysqlColumn, columns
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.statements import load
from bridge.journals.mysql.db.table import MysqlTable
from bridge.journals.ports.findings import Finding, error
from bridge.journals.ports.risks import Risk

__all__ = ["check_dump", "check_log", "column_problem", "log_privileges", "retention_risks"]

_NEEDED = {
    "log_bin": ("ON", "there is no binary log"),
    "binlog_format": ("ROW", "statements are logged as text, without their rows"),
    "binlog_row_image": ("FULL", "rows are logged in part"),
    "binlog_row_metadata": ("FULL", "rows are logged without the names of their columns"),
    "gtid_mode": ("ON", "transactions have no ids"),
    "binlog_order_commits": ("ON", "transactions become visible in another order than the log's"),
    "sync_binlog": ("1", "a crash can roll back commits that are already published"),
    "innodb_flush_log_at_trx_commit": (
        "1",
        "a crash can roll back commits that are already published",
    ),
}
_WHERE = "in the server's configuration, or in a managed service's parameter group or flags"
_HOW = {
    "log_bin": (
        ", then restart the server. RDS needs automated backups for that, Aurora binlog_format = "
        "ROW in the cluster's parameter group, and Cloud SQL point-in-time recovery"
    ),
    "gtid_mode": ", after enforce_gtid_consistency, by way of OFF_PERMISSIVE and ON_PERMISSIVE",
}

_TEXT_TYPES = {"char", "varchar", "tinytext", "text", "mediumtext", "longtext", "enum"}
_SCALAR_TYPES = {"bit", "date", "datetime", "decimal", "double", "timestamp", "uuid"}
_DECODED_TYPES = frozenset({*_TEXT_TYPES, *BINARY_TYPES, *INTEGER_TYPES, *_SCALAR_TYPES, "json"})
_GRANT = "grant it on *.*, or name the relay's user with `bridge init --relay-role`"

_DAY_S = 86_400
_DENIED_OR_MISSING = (1044, 1142, 1146)


def log_privileges(session: MysqlSession) -> tuple[str, str]:
    """Return the global privileges that a binlog reader needs, by this server's names."""
    return "REPLICATION SLAVE", "BINLOG MONITOR" if session.is_mariadb else "REPLICATION CLIENT"


def check_log(session: MysqlSession, table: MysqlTable) -> Iterator[Finding]:
    """Yield the errors in the binary log's settings, privileges and filters."""
    settings: dict[str, str] = dict(session.rows(load("binlog", "settings")))
    for name, (needed, why) in _NEEDED.items():
        if settings.get(name, needed) != needed:  # some exist in only one of the products
            hint = f"set it to {needed} {_WHERE}{_HOW.get(name, '')}"
            yield error(f"{name} is {settings[name]}: {why}", hint)
    if settings["log_bin"] != "ON" or settings.get("gtid_mode", "ON") != "ON":
        return
    try:
        filters = list(_check_filters(session))
    except BridgeError as e:
        if e.code != "database-privilege":
            raise
        needed = log_privileges(session)[1]
        yield error(f"{e.what}; reading the binary log needs {needed}", _GRANT, e.code)
        return
    yield from filters
    if session.value(load("catalog", "is_versioned"), {"table": table.table}):
        yield error(
            f"{table.table} is system-versioned: in the binary log, the history row of an UPDATE "
            "looks like a new event",
            "use ordering gaps, or drop its system versioning",
        )
    yield from _check_columns(session, table)
    try:
        end_now(session)
    except SetupError as e:
        yield error(e.what, e.hint or "")


def retention_risks(session: MysqlSession) -> Iterator[Risk]:
    """Yield a risk if the server purges its log within a day; RDS has its own setting for that."""
    settings: dict[str, str] = dict(session.rows(load("binlog", "settings")))
    loss = "the binary log is kept for less than a day, and a longer stop of the relays loses it"
    query = load("binlog", "rds_retention")
    if session.refusal(query, _DENIED_OR_MISSING) is None:
        for (hours,) in session.rows(query):
            if int(hours or 0) * 3_600 < _DAY_S:
                what = f"binlog retention hours is {hours or 'NULL'}: {loss}"
                remedy = "run `CALL mysql.rds_set_configuration('binlog retention hours', 168)`"
                yield Risk("short-binlog", what, remedy)
    elif "/rdsdbbin/" in settings.get("basedir", ""):
        what = "RDS keeps no binary log by default, and this user may not read that setting"
        yield Risk("short-binlog", what, "grant the user SELECT on mysql.rds_configuration")
    elif settings.get("binlog_expire_logs_auto_purge") != "OFF":
        seconds = int(settings.get("binlog_expire_logs_seconds", 0))
        if 0 < seconds < _DAY_S:
            remedy = f"run `SET GLOBAL binlog_expire_logs_seconds = 604800`, and set it {_WHERE}"
            yield Risk("short-binlog", f"binlog_expire_logs_seconds is {seconds}: {loss}", remedy)


def check_dump(session: MysqlSession, url: str, table: MysqlTable) -> Iterator[Finding]:
    """Request the log as a relay does; call it if `check_log` has found no error."""
    is_mariadb = session.is_mariadb
    name, end = (str(session.value("SELECT DATABASE()")), table.table), end_now(session)
    try:
        stream = BinlogStream(
            url, Interpreter(name), end, is_mariadb=is_mariadb, silence=LogSilence()
        )
    except SetupError as e:
        yield error(e.what, e.hint or "", e.code)
        return
    with closing(stream):
        stream.interrupt()  # else its thread stays on the server until a heartbeat fails


def _check_columns(session: MysqlSession, table: MysqlTable) -> Iterator[Finding]:
    read = {name.lower() for name in copied_columns(table.layout) or table.layout.stored_names}
    for name, column in columns(session, table.table).items():
        is_read = name.lower() in read
        if problem := column_problem(column, is_read=is_read, is_mariadb=session.is_mariadb):
            yield error(
                f"{table.table}: column {name} {problem}, which is not read from the binary log",
                "change the column, or use ordering gaps",
            )


def column_problem(column: MysqlColumn, *, is_read: bool, is_mariadb: bool) -> str | None:
    """Values of other columns are skipped, so only their length must be known."""
    is_old = "mariadb-5.3" in column.declared
    is_old_fraction = is_old and "(" in column.declared
    has_unknown_length = is_old_fraction or (column.kind == "vector" and not is_mariadb)
    if has_unknown_length or (is_read and (is_old or column.kind not in _DECODED_TYPES)):
        return f"is {column.declared.upper()}"
    if is_read and column.charset not in {None, *CHARSETS}:
        return f"has character set {column.charset}"
    return None


def _check_filters(session: MysqlSession) -> Iterator[Finding]:
    _, _, only, never = log_status(session)
    here = str(session.value("SELECT DATABASE()"))
    if (only and here not in only.split(",")) or here in never.split(","):
        yield error(
            f"database {here} is left out of the binary log (binlog_do_db, binlog_ignore_db)",
            "let the server log it, and restart the server",
        )
