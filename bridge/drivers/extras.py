"""Checks that the optional driver of a database is installed."""

from collections.abc import Mapping
from importlib import import_module
from importlib.util import find_spec
from typing import Final

from bridge.errors import SetupError

__all__ = ["mysql_driver", "require_driver"]

_EXTRAS: Final[Mapping[str, tuple[str, str]]] = {
    "postgresql": ("postgres", "psycopg"),
    "mysql": ("mysql", "pymysql"),
    "binlog": ("mysql", "pymysqlreplication"),
    "cassandra": ("cassandra", "cassandra"),
    "dynamodb": ("dynamodb", "boto3"),
    "mongodb": ("mongodb", "pymongo"),
    "s3": ("s3", "boto3"),
}
"""Database or ordering → its extra, and the module that the extra installs."""


def mysql_driver() -> str:
    """Return SQLAlchemy's name of the MySQL driver to use: mysqlclient if it is installed."""
    return "mysqldb" if find_spec("MySQLdb") else "pymysql"


def require_driver(*names: str) -> None:
    """Import the drivers of these databases or orderings; other names need none.

    Raises:
        SetupError: a driver is missing; the hint names the extra.
    """
    for name in names:
        if name not in _EXTRAS or (name == "mysql" and mysql_driver() == "mysqldb"):
            continue
        extra, module = _EXTRAS[name]
        try:
            import_module(module)
        except ImportError as e:
            raise SetupError(
                f"{name} needs the package {module}, which is not installed: {e}",
                f"install the extra `{extra}`: pip install 'journal-bridge[{extra}]'",
                code="extra-missing",
            ) from None
