"""``bridge init`` and ``bridge uninstall``."""

from collections.abc import Sequence

import click

from bridge.cli.options import dry_run_option, journal_option, relay_role_option
from bridge.cli.state import CliState, pass_state

__all__ = ["init", "uninstall"]


@click.command()
@journal_option
@dry_run_option("Print the statements without executing them.")
@relay_role_option("Grant the relay's privileges to this role.")
@pass_state
def init(state: CliState, journal: str | None, dry_run: bool, relay_role: str | None) -> None:
    """Create or migrate the database objects that the relay needs.

    Applications can keep writing meanwhile.
    """
    from bridge.admin import install_remarks  # noqa: PLC0415 - slow
    from bridge.migrations.triggers import open_migrating_installer  # noqa: PLC0415 - slow
    from bridge.ops import install  # noqa: PLC0415 - slow

    name = state.journal(journal)
    installer = open_migrating_installer(state.config, name)
    install.require_no_risks(state.config, name)
    if dry_run:
        _print_statements(installer.plan(relay_role))
        return
    before = installer.objects()
    unchecked = install.replace_purged_start(state.config, name, installer)
    left_out = install.install_journal(state.config, name, installer, relay_role)
    unproven = install.migrate_clean_up(state.config, name)
    created = install_remarks.created_objects(before, installer.objects())
    where = install_remarks.placement(state.config.journals[name], installer)
    other = install_remarks.other_installation(state.config, name, installer)
    remarks = (*created, where, left_out, unproven, unchecked, other, "installed")
    for remark in filter(None, remarks):
        click.echo(f"journal {name}: {remark}")
    click.echo(install_remarks.next_step(state.config, name, relay_role))


@click.command()
@journal_option
@dry_run_option("Print the statements without executing them.")
@relay_role_option("Revoke the privileges that init granted to this role.")
@click.option(
    "--drop-events",
    is_flag=True,
    help="Also drop unpublished events, and a journal of layout bridge that holds events.",
)
@pass_state
def uninstall(
    state: CliState, journal: str | None, dry_run: bool, relay_role: str | None, drop_events: bool
) -> None:
    """Remove the database objects that init created."""
    from bridge.journals.registry import open_installer  # noqa: PLC0415 - slow
    from bridge.ops.uninstall import uninstall_journal  # noqa: PLC0415 - slow

    name = state.journal(journal)
    if dry_run:
        installer = open_installer(state.config, name)
        _print_statements(installer.removal_plan(relay_role, drop_events=drop_events))
        return
    removal = uninstall_journal(state.config, name, relay_role, drop_events=drop_events)
    for removed in removal.objects:
        click.echo(f"journal {name}: removed {removed}")
    dropped = removal.lost and f"dropped {removal.lost}"
    remarks = (dropped, removal.unknown, *removal.in_kafka, "uninstalled")
    for remark in filter(None, remarks):
        click.echo(f"journal {name}: {remark}")


def _print_statements(statements: Sequence[str]) -> None:
    click.echo("\n\n".join(f"{s};" for s in statements))
