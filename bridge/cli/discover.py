"""``bridge discover``: propose a configuration for an existing table."""

import os

import click

from bridge.cli.options import watch_option
from bridge.cli.progress import watch_progress

__all__ = ["discover"]


@click.command()
@click.argument("database_url")
@click.option("--bootstrap-servers", metavar="HOST:PORT", required=True, help="The Kafka brokers.")
@click.option("--table", metavar="[SCHEMA.]TABLE", help="The table. Default: the likeliest.")
@click.option("--app", metavar="NAME", help="The app's name. Default: the database's name.")
@click.option("--helm", is_flag=True, help="Print values for the Helm chart.")
@click.option(
    "--topic",
    "topics",
    metavar="NAME",
    multiple=True,
    help="A topic of the table's poller; repeat it for more. Default: search all topics.",
)
@watch_option("Compare each new row with the poller's record for so long, and learn from them too.")
def discover(
    database_url: str,
    bootstrap_servers: str,
    table: str | None,
    app: str | None,
    helm: bool,
    topics: tuple[str, ...],
    watch_s: int,
) -> None:
    """Print a configuration for an existing outbox or journal.

    If a poller serves the table, the configuration reproduces the last records of its topics.
    Comments in it mark the guesses; the proof, a sample record and all advice go to standard
    error. Passwords become variables. Only reads the database and Kafka, and joins no consumer
    group. Exits with code 3 if consumers would get other records.
    """
    from bridge.adopt.discover.run import discover_config  # noqa: PLC0415 - slow

    with watch_progress() as progress:
        found = discover_config(
            database_url,
            bootstrap_servers,
            app=app,
            table=table,
            helm=helm,
            environ=os.environ,
            topics=topics,
            watch_s=watch_s,
            progress=progress,
        )
    click.echo(found.yaml, nl=False)
    click.echo("\n".join(found.notes), err=True)
    if found.error:
        raise found.error
