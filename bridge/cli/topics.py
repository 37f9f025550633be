"""``bridge topics``."""

import click

from bridge.cli.options import UNCHANGED, dry_run_option, journal_option, journals_option
from bridge.cli.pause import paused_for_command
from bridge.cli.state import CliState, pass_state
from bridge.errors import BridgeError

__all__ = ["topics"]

# ruff: noqa: PLC0415 - the imports inside functions are slow, and help does without them


@click.group()
def topics() -> None:
    """Plan the Kafka topics, and accept added partitions."""


@topics.command()
@click.option(
    "--format",
    "format_",
    type=click.Choice(["kafka-topics", "strimzi"]),
    default="kafka-topics",
    show_default=True,
    help="A shell script, or KafkaTopic resources.",
)
@click.option("--cluster", metavar="NAME", help="For strimzi: the name of the Kafka resource.")
@click.option(
    "--api-version",
    type=click.Choice(["v1", "v1beta2"]),
    default="v1",
    show_default=True,
    help="For strimzi: releases before 0.49 need v1beta2.",
)
@click.option("--tag", "tags", metavar="TAG", multiple=True, help="A further tag; may be repeated.")
@click.option("--offline", is_flag=True, help="Do not sample the database for tags.")
@journals_option
@pass_state
def plan(
    state: CliState,
    format_: str,
    cluster: str | None,
    api_version: str,
    tags: tuple[str, ...],
    offline: bool,
    journal: str | None,
) -> None:
    """Print the topics that relays need, with their settings.

    Covers the internal topics, the tags that the configuration names, and the tags in a sample of
    the journal. Does not connect to Kafka.
    """
    from bridge.admin.topic_plan import (
        kafka_topics_script,
        planned_topics,
        sampled_tags,
        strimzi_topics,
    )
    from bridge.kafka.factory import kafka_settings

    if (format_ == "strimzi") != bool(cluster):
        raise click.UsageError("--format strimzi and --cluster NAME must be given together")
    if "" in tags:
        raise click.UsageError("--tag must not be empty")
    config = state.config
    planned = []
    for name in state.journals(journal):
        try:
            found = () if offline else sampled_tags(config, name)
        except BridgeError:
            click.echo(f"journal {name} cannot be sampled; --offline plans without it", err=True)
            raise
        planned += planned_topics(config, name, (*tags, *found))
    if cluster:
        click.echo(strimzi_topics(planned, cluster, api_version))
    else:
        click.echo(kafka_topics_script(planned, ",".join(kafka_settings(config).addresses)))


@topics.command("accept-partitions")
@journal_option
@dry_run_option("Print which topics have grown and change nothing.")
@pass_state
def accept_partitions(state: CliState, journal: str | None, *, dry_run: bool) -> None:
    """Accept that topics have been given more partitions.

    Pauses the relays, and records the offsets at which entities move to other partitions, so that
    projections keep their order. If it is interrupted, run it again.
    """
    from bridge.ops.cursors.accept_partitions import PartitionUpdater

    name = state.journal(journal)
    updater = PartitionUpdater(state.config, name)
    if not updater.grown:
        click.echo(f"journal {name}: no topic has more partitions than before; nothing to accept")
        return
    click.echo(f"journal {name}:")
    for topic, before, after in updater.grown:
        click.echo(f"  topic {topic} has grown from {before} to {after} partitions")
    for what, hint in updater.warnings():
        click.echo(f"warning: {what}\nhint: {hint}", err=True)
    if dry_run:
        click.echo(UNCHANGED)
        return
    with paused_for_command(state, name):
        for topic, switch in updater.run():
            for partition, offset in switch.offsets:
                click.echo(f"  {topic}[{partition}] switches at offset {offset}")
        click.echo("accepted: projections need Read on the cursor topic")
