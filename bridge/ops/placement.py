"""Say where a journal's installation is, and whether schema-diff tools can drop it."""

from bridge.config import Journal
from bridge.journals.ports.journal import Installer

__all__ = ["placement"]

_SHARED = {"postgresql": "schema", "mysql": "database", "sqlite": "file"}
_WHY_ON_POSTGRESQL = "an older bridge installed them, or the role could not create a schema"


def placement(journal: Journal, installer: Installer) -> str | None:
    """Describe where bridge's objects are; None for a database without such tools."""
    if journal.database not in _SHARED:
        return None
    if schema := installer.own_schema():
        return f"bridge's objects are in schema {schema}"
    has_choice = journal.database == "postgresql" and journal.strategy != "counter"
    return (
        f"bridge's objects share the application's {_SHARED[journal.database]} and have no schema "
        f"of their own{f' ({_WHY_ON_POSTGRESQL})' if has_choice else ''}: make schema-diff tools "
        "ignore the names that start with bridge_"
    )
