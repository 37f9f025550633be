"""``bridge replay``."""

import json
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

import click

from bridge.cli.options import dry_run_option, journal_option, json_option
from bridge.cli.progress import StepProgress
from bridge.cli.signals import DeferredInterrupt
from bridge.cli.state import CliState, pass_state
from bridge.core.plurals import count_of

if TYPE_CHECKING:
    from bridge.reconcile.verdict import IfUnknown

__all__ = ["replay"]

# ruff: noqa: PLC0415 - the imports inside functions are slow, and help does without them

_RESULTS = {
    "dry_run": "would send {events} to {topic}; nothing was changed",
    "done": "sent {events} to {topic}",
    "stopped": "stopped after {events} to {topic}; another run will repeat none",
}


def _unix_ms(value: str) -> int:
    time = datetime.fromisoformat(value)
    return round(time.replace(tzinfo=time.tzinfo or UTC).timestamp() * 1000)


@click.command()
@journal_option
@click.option("--to", required=True, metavar="TOPIC", help="The target topic.")
@click.option("--since", "since_ms", type=_unix_ms, metavar="TIME", help="Only from this time on.")
@click.option("--until", "until_ms", type=_unix_ms, metavar="TIME", help="Only before this time.")
@click.option("--key", "keys", multiple=True, metavar="PID", help="Only this entity; repeatable.")
@click.option("--tag", "tags", multiple=True, metavar="TAG", help="Only this tag; repeatable.")
@click.option("--include-sent", is_flag=True, help="Also send the rows that a poller has marked.")
@click.option(
    "--if-unknown",
    type=click.Choice(["skip", "publish"]),
    help="Decide about rows whose order or identity is unknown; publish takes the table's order.",
)
@dry_run_option("Count the events and change nothing.")
@json_option
@pass_state
def replay(
    state: CliState,
    /,
    journal: str | None,
    to: str,
    *,
    include_sent: bool,
    if_unknown: IfUnknown | None,
    dry_run: bool,
    as_json: bool,
    **only: Any,
) -> None:
    """Send a journal's events again, to another topic.

    Relays and writers can keep running. Events that the topic has are skipped, so an interrupted
    replay can be run again. TIME is ISO 8601, such as 2026-03-01T08:00, by default in UTC.
    Exits with code 6 if it had to leave out events.
    """
    from bridge.admin.context import JournalContext
    from bridge.kafka.acl.errors import AclError
    from bridge.ops.replay.command import Replay
    from bridge.reconcile.selection import EventFilter
    from bridge.relay.process.memory_tuning import tune_gc, tune_relay

    selection = EventFilter(**only)
    if not selection.times_ms:
        raise click.UsageError("--since must be before --until")
    context = JournalContext(state.config, state.journal(journal))
    command = Replay(context, to, selection, includes_marked=include_sent, if_unknown=if_unknown)
    result = "stopped"
    interrupt = DeferredInterrupt()

    def progress(step: str, done: int, total: int) -> None:
        interrupt.check()  # between transactions, so that the count is exact
        view.step(step, done, total)

    tune_relay()
    tune_gc()
    try:
        with StepProgress() as view:
            command.run(progress, dry_run=dry_run)
        result = "dry_run" if dry_run else "done"
    except AclError as e:
        raise AclError(e.what, f"grant the ACLs that `bridge acls --replay-to {to}` prints") from e
    finally:
        counts, has_finished = command.counts, result != "stopped"
        shown = {"journal": context.name, "topic": to, "result": result}
        shown |= counts.as_dict(has_finished=has_finished)
        events = count_of(counts.to_send if result == "dry_run" else counts.sent, "event")
        lines = [_RESULTS[result].format(events=events, topic=to)]
        lines += [f"  {remark}" for remark in counts.remarks(has_finished=has_finished)]
        click.echo(json.dumps(shown, indent=2) if as_json else "\n".join(lines))
    if not dry_run:
        counts.require_nothing_missing(to)
