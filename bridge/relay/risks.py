"""Collect a journal's risks, and refuse those that its configuration does not accept.

`bridge discover`, `bridge init`, `bridge check` and the first start all use this list.
"""

from collections.abc import Iterable, Sequence
from contextlib import closing

from bridge.config import Config
from bridge.errors import SetupError
from bridge.journals.ports.outbox_table import OutboxTable
from bridge.journals.ports.risks import Risk, SeesRisks
from bridge.journals.registry import open_installer, open_outbox_table, trigger_numbers_events

__all__ = [
    "clean_up_risks",
    "hint_of",
    "is_new",
    "refuse_risks",
    "require_safe_clean_up",
    "risk_refusal",
    "risks_at_init",
    "set_up_risks",
    "unaccepted",
]


def set_up_risks(config: Config, name: str) -> list[Risk]:
    """Return the unaccepted risks of a journal's ordering on its server and table."""
    installer = open_installer(config, name)
    found = installer.risks() if isinstance(installer, SeesRisks) else ()
    return unaccepted(config, name, [*found, *_order_risks(config, name)])


def clean_up_risks(config: Config, name: str) -> list[Risk]:
    """Return the unaccepted risks of ``delete_after_ms``."""
    if config.journals[name].delete_after_ms is None:
        return []
    with closing(open_outbox_table(config, name)) as table:
        return unaccepted(config, name, table.deletion_risks())


def risks_at_init(config: Config, name: str) -> list[Risk]:
    """Return the risks that stop `bridge init`. A journal in use needs its upgrades and repairs."""
    may_have_risks = _order_risks(config, name) or isinstance(
        open_installer(config, name), SeesRisks
    )
    is_checked = may_have_risks and is_new(config, name)
    return [*(set_up_risks(config, name) if is_checked else ()), *clean_up_risks(config, name)]


def is_new(config: Config, name: str) -> bool:
    """Return whether `bridge init` has yet to set up a journal's log or trigger."""
    installer = open_installer(config, name)
    if isinstance(installer, SeesRisks):
        return not installer.is_in_use()
    return not any(description.endswith("bridge_outbox") for description in installer.objects())


def require_safe_clean_up(config: Config, name: str, table: OutboxTable) -> None:
    """Raise `SetupError` if deleting from the journal's table has an unaccepted risk."""
    refuse_risks(name, unaccepted(config, name, table.deletion_risks()))


def refuse_risks(journal: str, risks: Sequence[Risk]) -> None:
    """Raise `SetupError` with all risks and their remedies, if there are any."""
    if risks:
        raise risk_refusal(journal, risks)


def risk_refusal(journal: str, risks: Sequence[Risk]) -> SetupError:
    """Return the error for these risks, of which there is at least one."""
    what = "; ".join(risk.what for risk in risks)
    return SetupError(f"journal {journal}: {what}", hint_of(risks), code="risk-refused")


def hint_of(risks: Sequence[Risk]) -> str:
    """Return the remedies, and the setting that accepts the risks."""
    remedies = "; and ".join(risk.remedy for risk in risks)
    names = ", ".join(dict.fromkeys(risk.name for risk in risks))
    return f"{remedies}. To go on all the same, add `accept_risks: [{names}]` to the journal"


def _order_risks(config: Config, name: str) -> list[Risk]:
    """Only PostgreSQL has triggers that run at the commit, and SQLite has one writer at a time."""
    is_by_inserts = config.journals[name].backend.name == "mysql" and trigger_numbers_events(
        config, name
    )
    if not (is_by_inserts and config.topics_of(name).compacted):
        return []
    what = (
        "on MySQL and MariaDB the trigger orders a key's events by their inserts, not by their "
        "commits, so a compacted topic can end on an older state"
    )
    remedy = (
        "remove `topics.compacted`; or run `bridge uninstall` if the trigger exists, replace "
        "`install` by `ordering: binlog`, and run `bridge init`"
    )
    return [Risk("insert-order", what, remedy)]


def unaccepted(config: Config, name: str, risks: Iterable[Risk]) -> list[Risk]:
    """Return the risks that a journal's ``accept_risks`` does not name."""
    return [risk for risk in risks if risk.name not in config.journals[name].accept_risks]
