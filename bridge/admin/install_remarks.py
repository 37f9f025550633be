"""Describe where `bridge init` has put its objects, and what an earlier set-up has left."""

from bridge.config import Config, Journal
from bridge.journals.ports.journal import Installer

__all__ = ["other_installation", "placement"]

_WHY_SHARED = "an older bridge installed them, or the role could not create a schema"


def other_installation(config: Config, name: str, installer: Installer) -> str | None:
    """Name what a switch between the trigger and the log has left behind; it may fill the disk."""
    journal = config.journals[name]
    if journal.capabilities.reads_log:
        table, what = "bridge_outbox", "the trigger, which goes on copying rows"
    elif journal.install == "outbox" and journal.database == "postgresql":
        table, what = "bridge_before", "the log, whose slot goes on retaining WAL"
    else:
        return None
    objects = installer.objects()
    has_trigger = any(
        description.startswith("trigger ") for description in objects
    )  # on this journal's table
    if not has_trigger or not any(description.endswith(table) for description in objects):
        return None
    return (
        f"bridge is also installed for {what}. Unless another journal uses that, stop the writers, "
        "run `bridge uninstall` with the former configuration, and then `bridge init` again"
    )


def placement(journal: Journal, installer: Installer) -> str | None:
    """Describe where bridge's objects are; None for a database without schema-diff tools."""
    if (namespace := journal.backend.namespace) is None:
        return None
    if schema := installer.own_schema():
        return f"bridge's objects are in schema {schema}"
    why = f" ({_WHY_SHARED})" if journal.backend.offers_own_schema(journal) else ""
    return (
        f"bridge's objects share the application's {namespace} and have no schema "
        f"of their own{why}: make schema-diff tools "
        "ignore the names that start with bridge_"
    )
