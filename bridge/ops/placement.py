"""Say where a journal's installation is, and whether schema-diff tools can drop it."""

from bridge.config import Journal
from bridge.journals.ports.journal import Installer

__all__ = ["placement"]

_WHY_SHARED = "an older bridge installed them, or the role could not create a schema"


def placement(journal: Journal, installer: Installer) -> str | None:
    """Describe where bridge's objects are; None for a database without such tools."""
    if (namespace := journal.backend.namespace) is None:
        return None
    if schema := installer.own_schema():
        return f"bridge's objects are in schema {schema}"
    has_choice = journal.backend.offers_own_schema(journal)
    return (
        f"bridge's objects share the application's {namespace} and have no schema "
        f"of their own{f' ({_WHY_SHARED})' if has_choice else ''}: make schema-diff tools "
        "ignore the names that start with bridge_"
    )
