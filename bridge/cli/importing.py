"""``bridge import``: translate another tool's configuration."""

from typing import BinaryIO

import click

__all__ = ["import_"]


@click.group("import")
def import_() -> None:
    """Translate another tool's configuration."""


@import_.command()
@click.argument("file", type=click.File("rb"))
@click.option("--app", metavar="NAME", help="The app's name. Default: the connector's name.")
@click.option("--bootstrap-servers", metavar="HOST:PORT", help="The brokers of the Connect worker.")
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
def debezium(
    file: BinaryIO,
    app: str | None,
    bootstrap_servers: str | None,
    table: str | None,
    columns: tuple[str, ...],
) -> None:
    """Print the equivalent of a Debezium outbox connector.

    FILE holds the connector's JSON; - is standard input. Comments in the output name the options
    that have no equivalent. Passwords become variables. Connects to nothing.
    """
    from bridge.ops.debezium_import.connector import read_connector  # noqa: PLC0415 - slow
    from bridge.ops.debezium_import.translation import translate  # noqa: PLC0415

    pairs = [column.partition("=")[::2] for column in columns]
    if not all(name and declared for name, declared in pairs):
        raise click.BadParameter("expected NAME=TYPE", param_hint="--column")
    found = translate(
        read_connector(file),
        app=app,
        bootstrap_servers=bootstrap_servers,
        table=table,
        column_types={name.strip(): " ".join(declared.lower().split()) for name, declared in pairs},
    )
    click.echo(found.yaml, nl=False)
    if found.unsupported:
        click.echo(f"No equivalent: {', '.join(found.unsupported)}", err=True)
    if found.unsupported or found.assumptions:
        click.echo("Read the comments at the top of the output before you use it.", err=True)
