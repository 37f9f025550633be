"""``bridge import``: translate another tool's configuration."""

import os
from typing import Any, BinaryIO

import click

__all__ = ["import_"]


@click.group("import")
def import_() -> None:
    """Translate another tool's configuration."""


@import_.command()
@click.argument("file", type=click.File("rb"))
@click.option("--connector", metavar="NAME", help="The connector, if the file has several.")
@click.option("--app", metavar="NAME", help="The app's name. Default: the connector's name.")
@click.option(
    "--bootstrap-servers",
    metavar="HOST:PORT",
    help="The brokers of the Connect worker. Also reads the connector's topics and database.",
)
@click.option(
    "--database-url", metavar="URL", help="Read column types here, not at the connector's host."
)
@click.option("--offline", is_flag=True, help="Connect to nothing.")
@click.option(
    "--table", metavar="SCHEMA.TABLE", help="The outbox table. Default: table.include.list."
)
@click.option(
    "--column",
    "columns",
    metavar="NAME=TYPE",
    multiple=True,
    help="A column's SQL type, such as 'aggregateid=bigint not null'; may be repeated.",
)
@click.option(
    "--accept",
    metavar="NAME",
    multiple=True,
    help="Accept a difference that a refusal has named; may be repeated, or be a glob.",
)
def debezium(
    file: BinaryIO, connector: str | None, columns: tuple[str, ...], **options: Any
) -> None:
    """Print the equivalent of a Debezium outbox connector.

    FILE holds the connector as JSON, as a KafkaConnector resource, or as properties of Kafka
    Connect or Debezium Server; - is standard input. Refuses a connector whose records bridge would
    change. Passwords become variables. Without --bootstrap-servers and --database-url, it connects
    to nothing.
    """
    from bridge.adopt.debezium_import.connector import read_connector  # noqa: PLC0415 - slow
    from bridge.adopt.debezium_import.translation import Arguments, translate  # noqa: PLC0415

    pairs = [column.partition("=")[::2] for column in columns]
    if not all(name and declared for name, declared in pairs):
        raise click.BadParameter("expected NAME=TYPE", param_hint="--column")
    if options["offline"] and options["database_url"]:
        raise click.UsageError("--offline conflicts with --database-url")
    types = {name.strip(): " ".join(declared.lower().split()) for name, declared in pairs}
    given = Arguments(**options, column_types=types, environ=os.environ)
    found = translate(read_connector(file, connector), given)
    click.echo(found.yaml, nl=False)
    click.echo("\n".join(found.notes), err=True)
