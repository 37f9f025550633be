"""The project's settings. A process that a test starts gets its database from the environment."""

import os
from typing import Any

from sqlalchemy import make_url

__all__ = ["URL_VARIABLE", "database_settings"]

URL_VARIABLE = "DJANGO_TEST_URL"
_ENGINES = {"sqlite": "sqlite3", "mariadb": "mysql"}


def database_settings(url: str, **more: Any) -> dict[str, Any]:
    """Return an entry of DATABASES."""
    parsed = make_url(url)
    backend = parsed.get_backend_name()
    return {
        "ENGINE": f"django.db.backends.{_ENGINES.get(backend, backend)}",
        "NAME": parsed.database,
        "USER": parsed.username or "",
        "PASSWORD": parsed.password or "",
        "HOST": parsed.host or "",
        "PORT": parsed.port or "",
        **more,
    }


DATABASES = {"default": database_settings(os.environ.get(URL_VARIABLE, "sqlite:///:memory:"))}
INSTALLED_APPS = ["bridge.django", "tests.django"]
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
LOGGING_CONFIG = None

if DATABASES["default"]["ENGINE"].endswith("mysql"):
    import pymysql

    pymysql.install_as_MySQLdb()
