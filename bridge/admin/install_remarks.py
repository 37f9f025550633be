"""What `bridge init` says: its objects, what an earlier set-up has left, and the next step."""

from collections.abc import Sequence

from bridge.config import Config, Journal
from bridge.journals.ports.journal import Installer

__all__ = ["created_objects", "next_step", "other_installation", "placement"]

_WHY_SHARED = "an older bridge installed them, or the role could not create a schema"


def created_objects(before: Sequence[str], after: Sequence[str]) -> list[str]:
    """Return a remark for each new object, given two results of `Installer.objects`."""
    created = [description for description in after if description not in before]
    if after and not created:
        return ["bridge's objects existed already, and are up to date"]
    schemas_first = sorted(created, key=lambda description: not description.startswith("schema "))
    return [f"created {description}" for description in schemas_first]


def next_step(config: Config, name: str, relay_role: str | None) -> str:
    """Name the commands that follow an installation."""
    option = f" --journal {name}" if len(config.journals) > 1 else ""
    role = f" as {relay_role}" if relay_role else ""
    steps = [
        f"Next, run `bridge check --connect{option}`{role}.",
        f"If it finds no error, start `bridge relay{option}`.",
    ]
    if config.journals[name].replaces_poller_without_mark:
        cut_over = f"`bridge cut-over{option}`"
        steps.append(f"After a poller that keeps its last id or time, run {cut_over} first.")
    return " ".join(steps)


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
