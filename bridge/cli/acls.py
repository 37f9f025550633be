"""``bridge acls``."""

from typing import TYPE_CHECKING

import click

from bridge.cli.options import journals_option
from bridge.cli.state import CliState, pass_state

if TYPE_CHECKING:
    from bridge.kafka.acl.required import Role

__all__ = ["acls"]


@click.command()
@click.option(
    "--format",
    "format_",
    type=click.Choice(["kafka-acls", "strimzi"]),
    default="kafka-acls",
    show_default=True,
    help="A shell script, or the list for spec.authorization.acls of a KafkaUser.",
)
@click.option(
    "--role",
    "roles",
    type=click.Choice(["relay", "commands", "projections"]),
    multiple=True,
    help="Only the ACLs of this role; may be repeated. Default: all roles.",
)
@click.option(
    "--principal",
    metavar="User:NAME",
    help="Principal for kafka-acls. Default: User:<sasl.username>, or else User:<app>.",
)
@click.option(
    "--topic",
    "topics",
    metavar="NAME",
    multiple=True,
    help="A topic of the events; may be repeated. Needed if topics.name has no prefix.",
)
@click.option("--replay-to", metavar="TOPIC", help="Add a replay to this topic.")
@journals_option
@pass_state
def acls(
    state: CliState,
    format_: str,
    roles: tuple[Role, ...],
    principal: str | None,
    topics: tuple[str, ...],
    replay_to: str | None,
    journal: str | None,
) -> None:
    """Print the Kafka ACLs that bridge needs.

    Covers the relay, the commands and projections. Does not connect to Kafka.
    """
    from bridge.kafka.acl.formats import kafka_acls_script, strimzi_acls  # noqa: PLC0415 - slow
    from bridge.kafka.acl.required import ROLES, limited_to, required_acls  # noqa: PLC0415
    from bridge.kafka.factory import kafka_settings  # noqa: PLC0415

    config = state.config
    needed = required_acls(config, state.journals(journal), roles or ROLES, replay_to)
    needed = limited_to(needed, topics)
    if format_ == "strimzi":
        click.echo(strimzi_acls(needed))
        return
    if principal is None:
        if "sasl.username" in config.kafka.property_files:  # such values are never printed
            raise click.UsageError("sasl.username comes from a file: pass --principal User:NAME")
        principal = f"User:{config.kafka.properties.get('sasl.username', config.app)}"
    elif ":" not in principal:
        principal = f"User:{principal}"
    click.echo(kafka_acls_script(needed, ",".join(kafka_settings(config).addresses), principal))
