"""``bridge pause`` and ``bridge resume``."""

from collections.abc import Iterator
from contextlib import contextmanager

import click

from bridge.cli.options import journal_option
from bridge.cli.state import CliState, pass_state

__all__ = ["pause", "paused_for_command", "resume"]

# ruff: noqa: PLC0415 - the imports inside functions are slow, and help does without them

_MINUTES_PER_YEAR = 525_600


@click.command()
@journal_option
@click.option("--reason", metavar="TEXT", default="", help="Shown in the status and the log.")
@click.option(
    "--alert-after",
    metavar="MINUTES",
    type=click.IntRange(1, _MINUTES_PER_YEAR),
    default=60,
    show_default=True,
    help="Raise the alert BridgePaused if the pause lasts longer.",
)
@pass_state
def pause(state: CliState, journal: str | None, reason: str, alert_after: int) -> None:
    """Pause a journal's relays until `bridge resume`.

    Returns once no relay publishes. The relays stay up and ready, and the pause survives their
    restart.
    """
    from bridge.admin.pause import pause_relays
    from bridge.records.pause_codec import MAX_REASON

    if len(reason) > MAX_REASON or not reason.isprintable():
        raise click.UsageError(f"--reason must be one line of at most {MAX_REASON} characters")
    name = state.journal(journal)
    pause_relays(state.config, name, reason, alert_after * 60_000)
    click.echo(f"journal {name}: paused; no relay publishes until `bridge resume`")


@click.command()
@journal_option
@pass_state
def resume(state: CliState, journal: str | None) -> None:
    """End the pause that `bridge pause` has set."""
    from bridge.admin.pause import resume_relays
    from bridge.admin.text import printable

    name = state.journal(journal)
    was_paused, remaining = resume_relays(state.config, name)
    if remaining is not None:
        click.echo(f"journal {name}: paused until this command ends, {printable(str(remaining))}")
    else:
        click.echo(f"journal {name}: {'resumed' if was_paused else 'it is not paused'}")


@contextmanager
def paused_for_command(state: CliState, journal: str) -> Iterator[None]:
    """Pause the relays in the name of the running command, and say if they stay paused."""
    from bridge.admin.pause import relays_paused
    from bridge.kafka.factory import pause_store
    from bridge.records.pause_codec import OPERATOR

    with relays_paused(state.config, journal, click.get_current_context().command_path):
        stays = any(pause.name == OPERATOR for pause in pause_store(state.config, journal).read())
        yield
    if stays:
        click.echo("the relays stay paused until `bridge resume`")
