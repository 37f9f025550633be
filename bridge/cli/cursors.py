"""``bridge cursors``: show and change the committed cursors."""

import json
from contextlib import ExitStack, closing
from typing import TYPE_CHECKING, TextIO

import click

from bridge.cli.options import (
    UNCHANGED,
    confirm,
    dry_run_option,
    journal_option,
    journals_option,
    json_option,
    require_terminal,
    yes_option,
)
from bridge.cli.pause import paused_for_command
from bridge.cli.state import CliState, pass_state
from bridge.core.plurals import count_of

if TYPE_CHECKING:
    from bridge.reconcile.verdict import IfUnknown

__all__ = ["cursors"]

# ruff: noqa: PLC0415 - the imports inside functions are slow, and help does without them


@click.group()
def cursors() -> None:
    """Show and change the relays' committed cursors."""


@cursors.command()
@journals_option
@json_option
@pass_state
def show(state: CliState, journal: str | None, as_json: bool) -> None:
    """Print the last committed cursor of each shard."""
    from bridge.admin.context import JournalContext
    from bridge.admin.cursors import cursor_json, cursor_lines
    from bridge.admin.text import columns
    from bridge.relay.position_text import backfills_by_id

    found = {n: JournalContext(state.config, n).cursors() for n in state.journals(journal)}
    if as_json:
        shown = {
            name: [cursor_json(stored) for stored in cursors] for name, cursors in found.items()
        }
        click.echo(json.dumps(shown, indent=2))
        return
    for name, cursors in found.items():
        by_id = backfills_by_id(state.config.journals[name])
        if not cursors:
            click.echo(f"journal {name}: no cursor, no relay has committed yet")
        for stored in cursors:
            click.echo(f"journal {name}, shard {stored.cursor.shard} of {stored.cursor.shards}")
            for line in columns(list(cursor_lines(stored, by_id=by_id))):
                click.echo(f"  {line}")


@cursors.command()
@journal_option
@click.option("--shards", type=click.IntRange(1, 64), required=True, help="New shard count.")
@dry_run_option("Print the plan and change nothing.")
@pass_state
def reshard(state: CliState, journal: str | None, shards: int, dry_run: bool) -> None:
    """Change the number of shards of a journal.

    It pauses the relays. If it is interrupted, run it again with the same number to resume.
    """
    from bridge.ops.cursors.reshard import Resharder

    name = state.journal(journal)
    resharder = Resharder(state.config, name, shards)
    change = resharder.plan.change
    if resharder.plan.is_done:
        click.echo(f"journal {name}: it already has {count_of(shards, 'shard')}")
        return
    click.echo(f"journal {name}: from {change.before} to {count_of(change.after, 'shard')}")
    if dry_run:
        left = ", ".join(str(shard) for shard in resharder.plan.unfinished)
        click.echo(f"  remaining: shards {left}; nothing was changed")
        return
    with paused_for_command(state, name):
        resharder.run()
        click.echo(f"  done: set relay.shards={shards}; relays with another number wait unready")


@cursors.command()
@journal_option
@dry_run_option("Print what would move and change nothing.")
@pass_state
def accept_routing(state: CliState, journal: str | None, *, dry_run: bool) -> None:
    """Accept a change that sends events to other topics.

    Needed after a change of topics.name, topics.map, topics.all or columns. It pauses the relays.
    Published events stay in their topics; later events follow the new configuration.
    """
    from bridge.admin.text import printable
    from bridge.ops.cursors.accept import RoutingUpdater

    name = state.journal(journal)
    rerouting = RoutingUpdater(state.config, name)
    if not rerouting.moves and not rerouting.dropped:
        click.echo(f"journal {name}: the configuration moves no events; nothing to accept")
        return
    click.echo(f"journal {name}:")
    for move in rerouting.moves:
        click.echo(f"  moves {printable(move)}")
    for topic in rerouting.dropped:
        click.echo(f"  forgets the deleted topic {topic}")
    if dry_run:
        click.echo(UNCHANGED)
        return
    with paused_for_command(state, name):
        rerouting.run()
        click.echo("accepted: earlier events stay in the topics that have them")


@cursors.command()
@journal_option
@dry_run_option("Print the change without making it.")
@pass_state
def accept_format(state: CliState, journal: str | None, *, dry_run: bool) -> None:
    """Accept a change of the record format.

    Needed after a change under records that alters keys or values. It pauses the relays.
    Published records keep their format, so consumers must be able to read both.
    """
    from bridge.ops.cursors.accept import FormatUpdater

    name = state.journal(journal)
    updater = FormatUpdater(state.config, name)
    if not updater.before:
        click.echo(f"journal {name}: no records in another format; nothing to accept")
        return
    click.echo(f"journal {name}: from ({'; '.join(updater.before)}) to ({updater.after})")
    if dry_run:
        click.echo(UNCHANGED)
        return
    with paused_for_command(state, name):
        updater.run()
        click.echo("accepted: earlier records keep their format")


@cursors.command()
@journal_option
@yes_option("Skip the prompt: confirm that no transaction is open.")
@pass_state
def forget_missing(state: CliState, journal: str | None, *, yes: bool) -> None:
    """Expire the missing ids of a journal with ordering gaps.

    Use it if the database does not show which transactions may still hold these ids. Stop all
    writers first: an event that commits later with one of these ids may be lost. It pauses the
    relays.
    """
    from bridge.ops.cursors.forget_missing import MissingIdExpirer

    if not yes:
        require_terminal()
    name = state.journal(journal)
    expirer = MissingIdExpirer(state.config, name)
    ids = count_of(max(expirer.missing.values()), "id is", "ids are")
    click.echo(f"journal {name}: {ids} missing")
    confirm("Have all transactions that may have written to the journal ended?", yes=yes)
    with paused_for_command(state, name):
        expirer.run()
        click.echo("expired: start the writers")


@cursors.command()
@journal_option
@yes_option()
@click.option(
    "--accept-loss-from",
    "accepted",
    multiple=True,
    metavar="ROLE",
    help="For a journal of messages: a role that cannot be locked out. A message that it writes "
    "during the upgrade is lost. Repeatable.",
)
@pass_state
def seal(state: CliState, journal: str | None, accepted: tuple[str, ...], *, yes: bool) -> None:
    """Prepare a journal with ordering wal for pg_upgrade.

    Makes its tables refuse new rows, checks that every event is published, and drops the
    replication slot. For a journal of messages it locks other roles out of the database. Stop the
    writers first. To go on, on the new server or the old one, run `bridge init` and `bridge cursors
    reanchor --same-history`.
    """
    from bridge.ops.reanchor.seal import apply_seal, seal_of

    if not yes:
        require_terminal()
    name = state.journal(journal)
    if (found := seal_of(state.config, name)) is None:
        click.echo(f"journal {name}: only ordering wal needs a seal; {UNCHANGED}")
        return
    effect = f"Journal {name} will refuse new rows"
    if state.config.journals[name].message_prefix:
        effect = f"Other roles will be unable to connect to the database of journal {name}"
    confirm(f"{effect} until it is re-anchored. Continue?", yes=yes)
    with paused_for_command(state, name):
        apply_seal(state.config, name, found, accepted)
        click.echo(
            f"journal {name}: sealed. After the upgrade, or to call it off, run `bridge init` and "
            "`bridge cursors reanchor --same-history`"
        )


@cursors.command()
@journal_option
@dry_run_option("Print the differences and change nothing.")
@yes_option()
@click.option(
    "--same-history",
    is_flag=True,
    help="The database has lost nothing and keeps its transaction ids (pg_upgrade, planned "
    "failover): keep the position and skip the full comparison. Implied for a non-SQL store, which "
    "is accepted if no entity is behind its published head.",
)
@click.option(
    "--by-number",
    is_flag=True,
    help="Match events by sequence number or event id alone, whatever their rows now hold.",
)
@click.option(
    "--if-unknown",
    type=click.Choice(["skip", "publish"]),
    help="Decide about events that may be published already, whose order in a compacted topic is "
    "unknown, or that may predate start: now.",
)
@click.option(
    "--drop-events",
    is_flag=True,
    help="Go on without unpublished events that only the WAL or the binary log has held.",
)
@click.option(
    "--report",
    type=click.File("w", encoding="utf-8", lazy=False),  # so that no earlier report stays
    help="Write every difference to this file, one JSON object per line.",
)
@pass_state
def reanchor(
    state: CliState,
    journal: str | None,
    *,
    dry_run: bool,
    yes: bool,
    same_history: bool,
    by_number: bool,
    if_unknown: IfUnknown | None,
    drop_events: bool,
    report: TextIO | None,
) -> None:
    """Resume after a database restore, failover or upgrade.

    Compares the journal with its topics, prints the differences and asks for confirmation. Then
    publishes the events that the topics lack. It pauses the relays, except with --dry-run. If it
    is interrupted, run it again.
    """
    from bridge.ops.reanchor.reanchorer import Reanchorer
    from bridge.ops.reanchor.same_history import SameHistoryReanchorer
    from bridge.ops.reanchor.seal import seal_of
    from bridge.relay.process.memory_tuning import tune_gc, tune_relay

    if not (dry_run or yes):
        require_terminal("--yes or --dry-run")
    name = state.journal(journal)
    has_commit_order = state.config.journals[name].capabilities.has_commit_order
    tune_relay()
    tune_gc()
    with ExitStack() as stack:
        if not dry_run:
            stack.enter_context(paused_for_command(state, name))
        reanchorer: Reanchorer | SameHistoryReanchorer
        if same_history or not has_commit_order:
            reanchorer = SameHistoryReanchorer(state.config, name)
            click.echo(f"journal {name}: {reanchorer.summary}")
            if reanchorer.caveat:
                click.echo(f"  {reanchorer.caveat}")
        else:
            reanchorer = Reanchorer(
                state.config,
                name,
                by_number=by_number,
                report=report,
                if_unknown=if_unknown,
                drop_events=drop_events,
            )
            stack.enter_context(closing(reanchorer))
            click.echo(f"journal {name}")
            for line in reanchorer.lines():
                click.echo(f"  {line}")
            if not dry_run:
                reanchorer.require_decided()
        if dry_run:
            click.echo(UNCHANGED)
            return
        confirm(yes=yes)
        reanchorer.run()
        if (found := seal_of(state.config, name)) is not None and found.lift():
            click.echo("unsealed: the journal accepts new events; seal it again before any upgrade")
        click.echo("done")
