"""System checks. They open no connection.

Those of `DATABASES` are warnings, because a project may never use bridge with that database.
"""

from collections.abc import Iterator
from importlib.util import find_spec
from typing import Any

import django
from django.apps import apps
from django.core import checks, serializers
from django.core.exceptions import ImproperlyConfigured
from django.db import connections

from bridge.django.routing import JOURNAL, PROJECTION, is_routed_to

__all__ = ["check_databases", "check_models_are_dumped"]

_DRIVERS = {
    "postgresql": ("postgres", "psycopg 3", ["psycopg"]),
    "mysql": ("mysql", "mysqlclient or PyMySQL", ["pymysql", "MySQLdb"]),
}
"""By vendor: the extra, and the drivers that bridge can use. Django can use others too."""

_OR_ROUTE = "If bridge does not use this database, keep the app `bridge` out of it with a router."


def check_databases(**_: object) -> list[checks.CheckMessage]:
    """Check each database in which the routers allow one of bridge's tables."""
    return [
        checks.Warning(f"Database {alias!r} {problem}", f"{hint} {_OR_ROUTE}", id=f"bridge.{code}")
        for alias in connections
        if is_routed_to(alias, JOURNAL) or is_routed_to(alias, PROJECTION)
        for code, problem, hint in _problems(alias)
    ]


def check_models_are_dumped(**_: object) -> list[checks.CheckMessage]:
    """Check that Django's own code still finds the models that the app hides from other code."""
    if serializers.sort_dependencies([(apps.get_app_config("bridge"), None)], allow_cycles=True):
        return []
    problem = f"Django {django.get_version()} would leave bridge's tables out of its dumps."
    return [checks.Error(problem, "Upgrade journal-bridge, or use Django 5.2.", id="bridge.E001")]


def _problems(alias: str) -> Iterator[tuple[str, str, str]]:
    try:
        connection: Any = connections[alias]
    except ImproperlyConfigured as e:
        hint = "Install its driver. For MariaDB and MySQL, Django needs mysqlclient."
        yield "W002", f"cannot be loaded: {e}", hint
        return
    engine = connection.settings_dict["ENGINE"]
    if connection.vendor == "sqlite":
        mode = str(connection.settings_dict["OPTIONS"].get("transaction_mode")).upper()
        if mode not in ("IMMEDIATE", "EXCLUSIVE") and not connection.is_in_memory_db():
            yield (
                "W001",
                "begins transactions without a write lock. An atomic block that reads and then "
                "writes fails with 'database is locked' while a relay or a projection writes.",
                'Add "transaction_mode": "IMMEDIATE" to its OPTIONS.',
            )
    elif connection.vendor in _DRIVERS:
        extra, name, modules = _DRIVERS[connection.vendor]
        if not any(map(find_spec, modules)):
            yield (
                "W002",
                f"lacks {name}, without which bridge's migration, relay and DjangoStore fail.",
                f"Run: pip install 'journal-bridge[{extra}]'.",
            )
    elif engine != "django.db.backends.dummy":
        yield (
            "W003",
            f"has the engine {engine}, on which bridge's migration fails.",
            "Use PostgreSQL, MariaDB, MySQL or SQLite.",
        )
