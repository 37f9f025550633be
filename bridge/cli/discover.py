"""``bridge discover``: propose a configuration for an existing table."""

import os

import click

__all__ = ["discover"]


@click.command()
@click.argument("database_url")
@click.option("--bootstrap-servers", metavar="HOST:PORT", required=True, help="The Kafka brokers.")
@click.option("--table", metavar="[SCHEMA.]TABLE", help="The table. Default: the likeliest.")
@click.option("--app", metavar="NAME", help="The app's name. Default: the database's name.")
@click.option("--helm", is_flag=True, help="Print values for the Helm chart.")
def discover(
    database_url: str, bootstrap_servers: str, table: str | None, app: str | None, helm: bool
) -> None:
    """Print a configuration for an existing outbox or journal.

    Comments in the output mark the guesses and show a sample record. Passwords become variables.
    Only reads the database, and does not connect to Kafka.
    """
    from bridge.ops.discover.run import discover_config  # noqa: PLC0415 - slow

    found = discover_config(
        database_url, bootstrap_servers, app=app, table=table, helm=helm, environ=os.environ
    )
    click.echo(found.yaml, nl=False)
    click.echo("\n".join(found.notes), err=True)
    if found.error:
        raise found.error
