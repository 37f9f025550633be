"""Checks that the optional driver of a database is installed."""

from importlib import import_module
from importlib.util import find_spec

from bridge.errors import SetupError

__all__ = ["mysql_driver", "require_driver"]


def mysql_driver() -> str:
    """Return SQLAlchemy's name of the MySQL driver to use: mysqlclient if it is installed."""
    found = find_spec("MySQLdb")  # after `install_as_MySQLdb` this finds PyMySQL
    return "mysqldb" if found and found.name == "MySQLdb" else "pymysql"


def require_driver(module: str, extra: str) -> None:
    """Import a driver's module; if it is missing, raise a `SetupError` that names its extra."""
    try:
        import_module(module)
    except ImportError as e:
        raise SetupError(
            f"the package {module} is needed, but is not installed: {e}",
            f"install the extra `{extra}`: pip install 'journal-bridge[{extra}]'",
            code="extra-missing",
        ) from None
